package files

// media.go maps file names to media types. It has its own table, because the system's differs between
// machines.

import (
	"cmp"
	"net/http"
	"path"
	"strings"
)

// mediaType returns the media type for a file name. It has no charset, which depends on the content.
func mediaType(name string) string {
	if path.Base(name) == "apple-app-site-association" {
		return "application/json"
	}
	return cmp.Or(mediaTypes[strings.ToLower(strings.TrimPrefix(path.Ext(name), "."))], "application/octet-stream")
}

// contentType is mediaType with a charset for text in UTF-8. Other text has to declare its own.
func contentType(name string, utf8 bool) string {
	kind := mediaType(name)
	if utf8 && strings.HasPrefix(kind, "text/") {
		kind += "; charset=utf-8"
	}
	return kind
}

// setSVGZEncoding adds the content coding without which browsers cannot show a .svgz file. A file that
// is text is not compressed, whatever its name.
func setSVGZEncoding(h http.Header, name string, utf8 bool) {
	if !utf8 && strings.EqualFold(path.Ext(name), ".svgz") {
		h["Content-Encoding"] = append([]string{"gzip"}, h["Content-Encoding"]...)
	}
}

var mediaTypes = map[string]string{
	// Web pages, text and data.
	"html": "text/html", "htm": "text/html", "xhtml": "application/xhtml+xml", "xht": "application/xhtml+xml", "css": "text/css",
	"js": "text/javascript", "mjs": "text/javascript", "cjs": "text/javascript", "json": "application/json", "map": "application/json",
	"topojson": "application/json", "jsonld": "application/ld+json", "geojson": "application/geo+json", "webmanifest": "application/manifest+json",
	"wasm": "application/wasm", "xml": "text/xml", "xsd": "text/xml", "xsl": "application/xslt+xml", "xslt": "application/xslt+xml",
	"rss": "application/rss+xml", "atom": "application/atom+xml", "vtt": "text/vtt", "pdf": "application/pdf", "txt": "text/plain", "text": "text/plain",
	"log": "text/plain", "conf": "text/plain", "cfg": "text/plain", "ini": "text/plain", "list": "text/plain", "asc": "text/plain", "diff": "text/plain",
	"patch": "text/plain", "srt": "text/plain", "nfo": "text/plain", "md": "text/markdown", "markdown": "text/markdown", "csv": "text/csv",
	"tsv": "text/tab-separated-values", "ics": "text/calendar", "ifb": "text/calendar", "vcf": "text/vcard", "vcard": "text/vcard",
	"yaml": "application/yaml", "yml": "application/yaml", "toml": "application/toml", "sql": "application/sql", "ndjson": "application/x-ndjson",
	"jsonl": "application/x-ndjson",
	// Images and fonts.
	"svg": "image/svg+xml", "png": "image/png", "apng": "image/apng", "jpg": "image/jpeg", "jpeg": "image/jpeg", "jpe": "image/jpeg",
	"jfif": "image/jpeg", "pjpeg": "image/jpeg", "pjp": "image/jpeg", "gif": "image/gif", "webp": "image/webp", "avif": "image/avif",
	"avifs": "image/avif", "jxl": "image/jxl", "heic": "image/heic", "heif": "image/heif", "ico": "image/vnd.microsoft.icon",
	"cur": "image/vnd.microsoft.icon", "bmp": "image/bmp", "dib": "image/bmp", "tif": "image/tiff", "tiff": "image/tiff",
	"psd": "image/vnd.adobe.photoshop", "woff": "font/woff", "woff2": "font/woff2", "ttf": "font/ttf", "otf": "font/otf", "ttc": "font/collection",
	"eot": "application/vnd.ms-fontobject", "svgz": "image/svg+xml",
	// Audio and video.
	"mp4": "video/mp4", "m4v": "video/mp4", "webm": "video/webm", "ogv": "video/ogg", "mov": "video/quicktime", "qt": "video/quicktime",
	"ts": "video/mp2t", "m2ts": "video/mp2t", "m4s": "video/iso.segment", "avi": "video/x-msvideo", "wmv": "video/x-ms-wmv", "mkv": "video/matroska",
	"mpg": "video/mpeg", "mpeg": "video/mpeg", "mpe": "video/mpeg", "3gp": "video/3gpp", "3gpp": "video/3gpp", "3g2": "video/3gpp2",
	"m3u8": "application/vnd.apple.mpegurl", "mpd": "application/dash+xml", "mp3": "audio/mpeg", "m4a": "audio/mp4", "m4b": "audio/mp4",
	"aac": "audio/aac", "ogg": "audio/ogg", "oga": "audio/ogg", "opus": "audio/ogg", "flac": "audio/flac", "wav": "audio/wav", "weba": "audio/webm",
	"mid": "audio/midi", "midi": "audio/midi", "aif": "audio/aiff", "aiff": "audio/aiff", "m3u": "audio/mpegurl",
	// Documents.
	"doc": "application/msword", "dot": "application/msword", "xls": "application/vnd.ms-excel", "xlt": "application/vnd.ms-excel",
	"ppt": "application/vnd.ms-powerpoint", "pps": "application/vnd.ms-powerpoint",
	"docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
	"xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
	"pptx": "application/vnd.openxmlformats-officedocument.presentationml.presentation",
	"ppsx": "application/vnd.openxmlformats-officedocument.presentationml.slideshow", "odt": "application/vnd.oasis.opendocument.text",
	"ods": "application/vnd.oasis.opendocument.spreadsheet", "odp": "application/vnd.oasis.opendocument.presentation",
	"odg": "application/vnd.oasis.opendocument.graphics", "rtf": "application/rtf", "epub": "application/epub+zip", "ps": "application/postscript",
	"eps": "application/postscript", "gpx": "application/gpx+xml", "kml": "application/vnd.google-earth.kml+xml",
	"kmz": "application/vnd.google-earth.kmz", "gltf": "model/gltf+json", "glb": "model/gltf-binary", "stl": "model/stl", "obj": "model/obj",
	"usdz": "model/vnd.usdz+zip", "pkpass": "application/vnd.apple.pkpass", "mobileconfig": "application/x-apple-aspen-config",
	"xpi": "application/x-xpinstall",
	// Archives, packages and other downloads.
	"zip": "application/zip", "gz": "application/gzip", "tgz": "application/gzip", "tar": "application/x-tar", "zst": "application/zstd",
	"bz2": "application/x-bzip2", "tbz2": "application/x-bzip2", "xz": "application/x-xz", "txz": "application/x-xz",
	"7z": "application/x-7z-compressed", "rar": "application/vnd.rar", "jar": "application/java-archive",
	"apk": "application/vnd.android.package-archive", "deb": "application/vnd.debian.binary-package", "rpm": "application/x-rpm",
	"torrent": "application/x-bittorrent", "cer": "application/pkix-cert", "crl": "application/pkix-crl", "pem": "application/x-pem-file",
}
