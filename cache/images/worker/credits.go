package worker

// credits.go carries the author and the copyright into a copy. It writes new EXIF and XMP blocks with only those
// fields, so that nothing else of the original's can reach the copy.

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/xml"
	"strings"
	"unicode/utf8"
)

// With these limits, each block fits into one segment of a JPEG file even if every character is escaped.
const creditBytesMax, creatorsMax = 1000, 8

// credits has the fields of EXIF and those of XMP. The latter also take the texts of IPTC and PNG.
type credits struct {
	artist, copyright string

	creators                []string
	rights, credit, licence string
}

// cleanText removes the padding with which cameras fill unused fields, and limits the length.
func cleanText(text string) string {
	text = strings.Trim(text, "\x00 \t\r\n")
	if len(text) > creditBytesMax {
		return strings.ToValidUTF8(text[:creditBytesMax], "")
	}
	return text
}

// legacyText decodes UTF-8, or else Latin-1.
func legacyText(text []byte) string {
	if utf8.Valid(text) {
		return string(text)
	}
	letters := make([]rune, len(text))
	for i, b := range text {
		letters[i] = rune(b)
	}
	return string(letters)
}

// setOnce gives a field that is empty the first of texts that is not.
func setOnce(field *string, texts ...string) {
	for _, text := range texts {
		*field = cmp.Or(*field, cleanText(text))
	}
}

// setCreators has no effect if the creators are known already.
func (c *credits) setCreators(names ...string) {
	if len(c.creators) > 0 {
		return
	}
	for _, name := range names {
		name = cleanText(name)
		if name != "" && len(c.creators) < creatorsMax {
			c.creators = append(c.creators, name)
		}
	}
}

// xmpDescription has the properties of the image itself. A simple one can be an element or an attribute.
type xmpDescription struct {
	Creators         []string `xml:"creator>Seq>li"`
	Rights           []string `xml:"rights>Alt>li"`
	Credit           string   `xml:"http://ns.adobe.com/photoshop/1.0/ Credit"`
	CreditAttribute  string   `xml:"http://ns.adobe.com/photoshop/1.0/ Credit,attr"`
	Licence          string   `xml:"http://ns.adobe.com/xap/1.0/rights/ WebStatement"`
	LicenceAttribute string   `xml:"http://ns.adobe.com/xap/1.0/rights/ WebStatement,attr"`
}

// readXMP keeps what precedes any damage.
func (c *credits) readXMP(packet []byte) {
	var parsed struct {
		Descriptions []xmpDescription `xml:"RDF>Description"`
	}
	_ = xml.Unmarshal(packet, &parsed)
	for _, d := range parsed.Descriptions {
		c.setCreators(d.Creators...)
		setOnce(&c.rights, d.Rights...)
		setOnce(&c.credit, d.Credit, d.CreditAttribute)
		setOnce(&c.licence, d.Licence, d.LicenceAttribute)
	}
}

// readIPTC reads the records of IPTC's older format, which press agencies still write.
func (c *credits) readIPTC(records []byte) {
	const headBytes, recordMark = 5, 0x1c
	const byline, credit, copyright = 2<<8 | 80, 2<<8 | 110, 2<<8 | 116
	var creators []string
	for len(records) >= headBytes && records[0] == recordMark {
		end := headBytes + int(binary.BigEndian.Uint16(records[3:]))
		if end > len(records) {
			break
		}
		text := records[headBytes:end]
		switch binary.BigEndian.Uint16(records[1:]) {
		case byline:
			creators = append(creators, legacyText(text))
		case credit:
			setOnce(&c.credit, legacyText(text))
		case copyright:
			setOnce(&c.rights, legacyText(text))
		}
		records = records[end:]
	}
	c.setCreators(creators...)
}

// exif returns a TIFF structure with the artist and the copyright, or nil if there is neither.
func (c *credits) exif() []byte {
	type field struct {
		tag  uint16
		text string
	}
	var fields []field
	for _, f := range []field{{tagArtist, c.artist}, {tagCopyright, c.copyright}} {
		if f.text != "" {
			fields = append(fields, f)
		}
	}
	if len(fields) == 0 {
		return nil
	}
	order := binary.BigEndian
	tiff := order.AppendUint16([]byte("MM\x00\x2a\x00\x00\x00\x08"), uint16(len(fields)))
	textsAt := len(tiff) + entryBytes*len(fields) + 4
	var texts []byte
	for _, f := range fields {
		count := len(f.text) + 1
		padded := make([]byte, max(4, even(count)))
		copy(padded, f.text)
		tiff = order.AppendUint16(tiff, f.tag)
		tiff = order.AppendUint16(tiff, typeText)
		tiff = order.AppendUint32(tiff, uint32(count))
		if len(padded) == 4 { // the entry itself has room for it
			tiff = append(tiff, padded...)
			continue
		}
		tiff = order.AppendUint32(tiff, uint32(textsAt+len(texts)))
		texts = append(texts, padded...)
	}
	tiff = order.AppendUint32(tiff, 0) // no further directory
	return append(tiff, texts...)
}

const (
	xmpStart = `<x:xmpmeta xmlns:x="adobe:ns:meta/"><rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#">` +
		`<rdf:Description rdf:about="" xmlns:dc="http://purl.org/dc/elements/1.1/"` +
		` xmlns:photoshop="http://ns.adobe.com/photoshop/1.0/" xmlns:xmpRights="http://ns.adobe.com/xap/1.0/rights/">`
	xmpEnd = `</rdf:Description></rdf:RDF></x:xmpmeta>`
)

// xmp returns a packet with the fields of XMP, or nil if all are empty.
func (c *credits) xmp() []byte {
	var properties bytes.Buffer
	write := func(before, text, after string) {
		if text == "" {
			return
		}
		properties.WriteString(before)
		_ = xml.EscapeText(&properties, []byte(text)) // a buffer never fails
		properties.WriteString(after)
	}
	if len(c.creators) > 0 {
		properties.WriteString("<dc:creator><rdf:Seq>")
		for _, name := range c.creators {
			write("<rdf:li>", name, "</rdf:li>")
		}
		properties.WriteString("</rdf:Seq></dc:creator>")
	}
	write(`<dc:rights><rdf:Alt><rdf:li xml:lang="x-default">`, c.rights, "</rdf:li></rdf:Alt></dc:rights>")
	write("<photoshop:Credit>", c.credit, "</photoshop:Credit>")
	write("<xmpRights:WebStatement>", c.licence, "</xmpRights:WebStatement>")
	if properties.Len() == 0 {
		return nil
	}
	return []byte(xmpStart + properties.String() + xmpEnd)
}
