package geo

// country_lookup.go finds the country of an HTTP client, for rules and the access log. It runs on the
// cache hit path, so it must not allocate.

import (
	"cmp"
	"net/netip"
	"sync/atomic"

	"github.com/oschwald/maxminddb-golang/v2"
	"github.com/oschwald/maxminddb-golang/v2/mmdbdata"
	"github.com/phuslu/iploc"
)

// Country returns the ISO code of an address's country, or "" if no source knows it. It skips
// the operator's map, which names PoPs and coordinates but no countries.
func (l *Locator) Country(addr netip.Addr) string {
	for _, d := range l.databases {
		if code := d.countryOf(addr); code != "" {
			return code
		}
	}
	if l.useBuiltinTable {
		return BuiltinCountry(addr)
	}
	return ""
}

// BuiltinCountry is Locator.Country with only the built-in table. The first IPv6 lookups wait
// while it is unpacked.
func BuiltinCountry(addr netip.Addr) string {
	if code := iploc.IPCountry(addr); Countries[code].Continent != "" {
		return code
	}
	return ""
}

// LazyCountries looks up addresses in the built-in table without waiting. The zero value is ready.
type LazyCountries struct{ unpacking, unpacked atomic.Bool }

// Lookup is like BuiltinCountry, but returns "" for IPv6 addresses until the IPv6 table is unpacked.
// The first IPv6 lookup starts the unpacking, so a node without IPv6 clients saves that memory.
func (c *LazyCountries) Lookup(addr netip.Addr) string {
	if addr.Is4() || c.unpacked.Load() {
		return BuiltinCountry(addr)
	}
	if c.unpacking.CompareAndSwap(false, true) {
		go c.unpack()
	}
	return ""
}

func (c *LazyCountries) unpack() {
	BuiltinCountry(netip.IPv6Unspecified())
	c.unpacked.Store(true)
}

// newDataDecoder returns a decoder for the data section of a database, which follows its search tree.
func newDataDecoder(file []byte, m *maxminddb.Metadata) *mmdbdata.Decoder {
	const separatorBytes = 16
	return mmdbdata.NewDecoder(file[m.NodeCount*(m.RecordSize/4)+separatorBytes:], 0)
}

// countryOf reads the country code without decoding the whole record. A city database has far more
// records than database.cache holds, so Locate would decode and allocate for most clients.
func (d *database) countryOf(addr netip.Addr) string {
	if addr.Is6() && d.reader.Metadata.IPVersion == 4 {
		return ""
	}
	found := d.reader.Lookup(addr)
	if !found.Found() {
		return ""
	}
	record := d.recordDecoder.CursorAt(uint(found.Offset()))
	if d.hasFlatLayout {
		return cmp.Or(codeAt(record, "country_code"), codeAt(record, "country"))
	}
	if code := codeAt(record, "country", "iso_code"); code != "" {
		return code
	}
	return codeAt(record, "registered_country", "iso_code")
}

// codeAt returns the two-letter code at a path of map keys, in upper case, or "" for any other value.
func codeAt(value mmdbdata.Cursor, path ...string) string {
	for _, key := range path {
		var ok bool
		if value, ok = mapValue(value, key); !ok {
			return ""
		}
	}
	text, _, err := value.ReadMapKey() // reads a string without copying it
	if err != nil || len(text) != 2 {
		return ""
	}
	const lowerCase = 0x20
	first, second := int((text[0]|lowerCase)-'a'), int((text[1]|lowerCase)-'a')
	if first >= 26 || second >= 26 {
		return ""
	}
	return allTwoLetterCodes[2*(26*first+second):][:2]
}

func mapValue(fields mmdbdata.Cursor, key string) (value mmdbdata.Cursor, ok bool) {
	m, err := fields.MapReader()
	if err != nil {
		return value, false
	}
	next := m.First()
	for range m.Len() {
		var name []byte
		if name, value, err = next.ReadMapKey(); err != nil || string(name) == key {
			return value, err == nil
		}
		if next, err = value.Skip(); err != nil {
			break
		}
	}
	return value, false
}

// allTwoLetterCodes is "AAAB...ZZ". Codes are slices of it.
var allTwoLetterCodes = func() string {
	var pairs []byte
	for i := range 26 * 26 {
		pairs = append(pairs, 'A'+byte(i/26), 'A'+byte(i%26))
	}
	return string(pairs)
}()
