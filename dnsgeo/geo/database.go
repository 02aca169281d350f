package geo

// database.go reads city, country and ASN databases in MaxMind's format.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/oschwald/maxminddb-golang/v2"
	"github.com/oschwald/maxminddb-golang/v2/mmdbdata"

	"edgecdn/internal/inplace"
)

const databaseBytesMax = 1 << 30

// database is one database file. It is read into memory rather than mapped, because truncating a mapped
// file would crash the process.
type database struct {
	reader        *maxminddb.Reader
	recordDecoder *mmdbdata.Decoder
	hasFlatLayout bool // records have the layout of flatRecord
	// cache holds decoded records, indexed by a hash of their offset. It needs no lock, because
	// concurrent lookups of one record store equal values.
	cache [1 << 13]atomic.Pointer[cachedRecord]
}

// cachedRecord is a decoded record and its offset in the database.
type cachedRecord struct {
	offset   uintptr
	location Location
}

// nestedRecord holds the fields that edge reads from a record in MaxMind's layout.
type nestedRecord struct {
	Country struct {
		ISOCode string `maxminddb:"iso_code"`
	} `maxminddb:"country"`
	Registered struct {
		ISOCode string `maxminddb:"iso_code"`
	} `maxminddb:"registered_country"`
	Continent struct {
		Code string `maxminddb:"code"`
	} `maxminddb:"continent"`
	Location struct {
		Latitude  *float64 `maxminddb:"latitude"`
		Longitude *float64 `maxminddb:"longitude"`
	} `maxminddb:"location"`
	ASN    uint32 `maxminddb:"autonomous_system_number"`
	Traits struct {
		ASN uint32 `maxminddb:"autonomous_system_number"`
	} `maxminddb:"traits"`
}

// flatRecord is the record layout of other vendors. Its fields are not nested, and numbers may be
// stored as strings.
type flatRecord struct {
	CountryCode   any `maxminddb:"country_code"`
	Country       any `maxminddb:"country"` // a code, or a name if country_code is present
	ContinentCode any `maxminddb:"continent_code"`
	Continent     any `maxminddb:"continent"`
	Latitude      any `maxminddb:"latitude"`
	Longitude     any `maxminddb:"longitude"`
	Lat           any `maxminddb:"lat"`
	Lng           any `maxminddb:"lng"`
	Lon           any `maxminddb:"lon"`
	ASN           any `maxminddb:"asn"` // 64500 or AS64500
	Number        any `maxminddb:"autonomous_system_number"`
	ASNumber      any `maxminddb:"as_number"`
}

// sampleRecordsMax limits the records that are scanned to detect a database's layout and fields.
const sampleRecordsMax = 10_000

func openDatabase(path string) (*database, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Size() > databaseBytesMax {
		return nil, fmt.Errorf("is larger than %d MiB", databaseBytesMax>>20)
	}
	data, err := os.ReadFile(path)
	if err == nil {
		err = inplace.Check(path)
	}
	if err != nil {
		return nil, err
	}
	for _, magic := range []string{"\x1f\x8b", "PK\x03\x04", "\xfd7zXZ", "\x28\xb5\x2f\xfd", "BZh"} {
		if strings.HasPrefix(string(data[:min(len(data), 8)]), magic) {
			return nil, errors.New("is compressed: unpack it and use the .mmdb file")
		}
	}
	reader, err := maxminddb.OpenBytes(data)
	if err != nil {
		return nil, fmt.Errorf("is not a MaxMind database, or is truncated: %w", err)
	}
	d := &database{reader: reader, recordDecoder: newDataDecoder(data, &reader.Metadata)}
	return d, d.detectLayout()
}

// mergeFirstRecords merges the first records to reveal which fields the database has. It stops at the
// first record with coordinates, or after sampleRecordsMax records.
func (d *database) mergeFirstRecords() (merged Location) {
	scanned := 0
	for found := range d.reader.Networks() {
		if scanned++; found.Err() != nil || scanned > sampleRecordsMax || merged.HasPoint {
			break
		}
		merged.merge(new(decode(found, d.hasFlatLayout)))
	}
	return merged
}

// detectLayout sets d.hasFlatLayout from the first record that has location data in either layout.
func (d *database) detectLayout() error {
	scanned := 0
	var fields []string
	for found := range d.reader.Networks() {
		if found.Err() != nil || scanned == sampleRecordsMax {
			break
		}
		scanned++
		for _, flat := range []bool{false, true} {
			if location := decode(found, flat); location.hasData() {
				d.hasFlatLayout = flat
				return nil
			}
		}
		var all map[string]any
		if fields == nil && found.Decode(&all) == nil {
			fields = slices.Sorted(maps.Keys(all))
		}
	}
	return fmt.Errorf("has no location data: its type is %.60q, with the fields %.200q", d.reader.Metadata.DatabaseType, fields)
}

func (p *Location) hasData() bool {
	return p.Country != "" || p.Continent != "" || p.HasPoint || p.ASN != 0
}

// decode decodes a record. A damaged record yields an unknown location.
func decode(found maxminddb.Result, flat bool) Location {
	var r interface{ location() Location } = new(nestedRecord)
	if flat {
		r = new(flatRecord)
	}
	if found.Decode(r) != nil {
		return Location{}
	}
	return r.location()
}

// Locate returns the record for addr, which must not be modified, and the prefix to which it
// applies. A damaged part of the database counts as missing.
func (d *database) Locate(addr netip.Addr) (*Location, netip.Prefix) {
	if addr.Is6() && d.reader.Metadata.IPVersion == 4 {
		return unknownLocation, netip.PrefixFrom(addr, 0)
	}
	found := d.reader.Lookup(addr)
	network := found.Prefix()
	if found.Err() != nil || network.Addr().Is4() != addr.Is4() {
		network = netip.PrefixFrom(addr, 0)
	}
	if !found.Found() {
		return unknownLocation, network
	}
	slot := &d.cache[uint64(found.Offset())*0x9e3779b97f4a7c15>>51]
	if cached := slot.Load(); cached != nil && cached.offset == found.Offset() {
		return &cached.location, network
	}
	fresh := &cachedRecord{found.Offset(), decode(found, d.hasFlatLayout)}
	slot.Store(fresh)
	return &fresh.location, network
}

func (r *nestedRecord) location() Location {
	p := Location{Country: cmp.Or(r.Country.ISOCode, r.Registered.ISOCode), Continent: r.Continent.Code, ASN: cmp.Or(r.ASN, r.Traits.ASN), Source: "database"}
	if lat, lon := r.Location.Latitude, r.Location.Longitude; lat != nil && lon != nil {
		p.Point, p.HasPoint = Point{*lat, *lon}, true
	}
	return p.sanitized()
}

func (r *flatRecord) location() Location {
	p := Location{Country: firstCode(r.CountryCode, r.Country), Continent: firstCode(r.ContinentCode, r.Continent), Source: "database"}
	if asn, ok := firstNumber(r.Number, r.ASNumber, r.ASN); ok && asn > 0 && asn <= math.MaxUint32 {
		p.ASN = uint32(asn)
	}
	lat, ok1 := firstNumber(r.Latitude, r.Lat)
	lon, ok2 := firstNumber(r.Longitude, r.Lng, r.Lon)
	p.Point, p.HasPoint = Point{lat, lon}, ok1 && ok2
	return p.sanitized()
}

// sanitized returns p without its invalid fields. A file may contain anything, but metric labels and
// distances need valid values.
func (p Location) sanitized() Location {
	if !IsCode(p.Country) {
		p.Country = ""
	}
	if !IsCode(p.Continent) {
		p.Continent = ""
	}
	if !p.HasPoint || !(math.Abs(p.Point.Latitude) <= 90 && math.Abs(p.Point.Longitude) <= 180) {
		p.Point, p.HasPoint = Point{}, false
	}
	return p
}

func firstCode(values ...any) string {
	for _, v := range values {
		if code, ok := v.(string); ok && IsCode(strings.ToUpper(code)) {
			return strings.ToUpper(code)
		}
	}
	return ""
}

func firstNumber(values ...any) (float64, bool) {
	for _, v := range values {
		if n, err := strconv.ParseFloat(strings.TrimPrefix(fmt.Sprint(v), "AS"), 64); err == nil {
			return n, true
		}
	}
	return 0, false
}
