package signedurl

import (
	"cmp"
	"slices"
	"strings"
)

// Config describes how URLs are signed.
type Config struct {
	// Accepted signing secrets, at most 8. List both the new and the old secret during a rotation.
	Secrets []string `yaml:"secrets"`
	// File with more signing secrets, one per line. It is read again on reload.
	SecretFile string `yaml:"secret_file"`
	// Template of the signed text. `{target}` is the path and query as sent, without the signature and
	// expiry parameters; `{path}` is the decoded path (nginx's `$uri`). Also available: `{expires}`,
	// `{secret}`, `{host}`, `{client}`, `{method}`, `{query.NAME}`. With `signature: path`, `{folder}` replaces
	// `{target}` and `{path}`, and the default is "folder {expires} {host}{folder}". Default: "{expires} {host}{target}".
	Text string `yaml:"text"`
	// Signature algorithm: `hmac-md5`, `hmac-sha1` or `hmac-sha256`; or `md5`, `sha1` or `sha256` with
	// `{secret}` in `text`. Default: hmac-sha256.
	Hash string `yaml:"hash"`
	// Parameter that holds the signature, in hex, base64 or base64url; or `path` for a token that opens a folder:
	// /t/EXPIRES/DEPTH/SIGNATURE/films/42/master.m3u8. Default: query.sig.
	Signature string `yaml:"signature"`
	// Path that precedes a token, with `signature: path`. Default: /t.
	Prefix string `yaml:"prefix" json:",omitempty"` // stored hashes of a Config predate this field
	// Parameter that holds the expiry time, in Unix seconds. URLs never expire if `text` has no
	// `{expires}`. Default: query.expires.
	Expires string `yaml:"expires"`
	// Verifies Amazon CloudFront signed URLs, and cannot be combined with the other keys of `signed`. Maps each
	// Key-Pair-Id to a PEM file with its RSA public key.
	CloudFrontKeys map[string]string `yaml:"cloudfront_keys"`
}

func (c *Config) text() string {
	if c.Signature == InPath {
		return cmp.Or(c.Text, folderTextDefault)
	}
	return cmp.Or(c.Text, textDefault)
}

// Validate reports each invalid key, as a path such as ".hash".
func (c *Config) Validate(report func(path, format string, args ...any)) {
	switch {
	case len(c.CloudFrontKeys) > 0:
		if c.Secrets != nil || c.SecretFile+c.Text+c.Hash+c.Signature+c.Prefix+c.Expires != "" {
			report(".cloudfront_keys", "cannot be combined with the other keys of signed: remove them")
		}
		return
	case len(c.Secrets) == 0 && c.SecretFile == "":
		report(".secret_file", "is missing: name the file that contains the signing secret")
	case len(c.Secrets) > secretsMax || slices.Contains(c.Secrets, ""):
		report(".secrets", "must list at most %d secrets, none of them empty", secretsMax)
	}
	text := c.text()
	switch name, keyed := strings.CutPrefix(cmp.Or(c.Hash, hashDefault), "hmac-"); {
	case hashes[name] == nil:
		report(".hash", "%q is not a supported hash: use md5, sha1, sha256, hmac-md5, hmac-sha1 or hmac-sha256", c.Hash)
	case !keyed && !strings.Contains(text, "{secret}"):
		report(".text", "has no {secret}, so anyone could sign URLs: add it, or use hash: hmac-%s", name)
	case strings.Contains(placeholderPattern.ReplaceAllString(text, ""), "{"):
		report(".text", "has an unknown placeholder: use {target}, {path}, {folder}, {expires}, {secret}, {host}, {client}, {method} or {query.NAME}")
	case !strings.Contains(strings.ReplaceAll(text, "{secret}", ""), "{"):
		report(".text", "signs no part of the request: use placeholders, such as {expires}{path} for nginx's $secure_link_expires$uri")
	case c.Expires != "" && !strings.Contains(text, "{expires}"):
		report(".text", "has no {expires}, so anyone could change the expiry: add it")
	}
	switch {
	case c.Signature == InPath:
		c.validateToken(report)
		return
	case c.Prefix != "":
		report(".prefix", "applies only to folder tokens (signature: path)")
	case strings.Contains(text, "{folder}"):
		report(".text", "has {folder}, which needs signature: path")
	}
	for _, key := range [][2]string{{".signature", c.Signature}, {".expires", c.Expires}} {
		if key[1] != "" && !parameterName.MatchString(key[1]) {
			report(key[0], "%q is not a valid parameter: write query.NAME", key[1])
		}
	}
}

func (c *Config) validateToken(report func(path, format string, args ...any)) {
	has := func(placeholder string) bool { return strings.Contains(c.text(), placeholder) }
	switch {
	case !has("{folder}") || !has("{expires}") || has("{target}") || has("{path}"):
		report(".text", "must have {folder} and {expires}, and neither {target} nor {path}, with signature: path")
	case c.Expires != "":
		report(".expires", "has no effect with signature: path, since the token holds the expiry: remove it")
	case c.Prefix != "" && !prefixPattern.MatchString(c.Prefix):
		report(".prefix", "%q is not valid: use a path such as /t, without a final slash", c.Prefix)
	}
}
