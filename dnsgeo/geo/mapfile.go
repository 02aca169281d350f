package geo

// mapfile.go parses the operator's map of networks. It accepts hand-written files, spreadsheet exports
// and the entries of an nginx geo block:
//
//	192.0.2.0/24 fra                a network and its PoP
//	192.0.2.0/24 50.1,8.7           a network and its latitude and longitude
//	"192.0.2.0/24";"50,1";"8,7"     other separators, and quotes
//	192.0.2.0 - 192.0.2.255 fra     a range
//	192.0.2.0 255.255.255.0 fra     a netmask
//	network,country,site            a header row, which selects the columns
//
// Further fields on a line are ignored.

import (
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"go4.org/netipx"

	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
)

const (
	mapBytesMax  = 512 * unit.MiB
	mapLinesMax  = 4_000_000
	mapValuesMax = 100_000

	entrySyntax  = `a network followed by a location, such as "192.0.2.0/24 fra" or "192.0.2.0/24 50.1,8.7"`
	headerSyntax = `a header line: name the network's column "network", and the PoP's "site", ` +
		`or without a PoP use "latitude" and "longitude"`
)

// readMapFile reads the map at path. If two lines name the same network, the later one wins.
func readMapFile(path string) (*cidrMap, error) {
	text, err := textfile.Read(path, mapBytesMax)
	if err != nil {
		return nil, err
	}
	return parseMap(text, path)
}

func parseMap(text, path string) (*cidrMap, error) {
	m := &cidrMap{locations: make([]Location, 1)}
	index := map[string]uint32{}
	var all []mapEntry
	var columns headerRow
	for number, line := range textfile.Lines(text) {
		if number > mapLinesMax {
			return nil, textfile.ErrorAt(path, 0, fmt.Errorf("has more than %d lines", mapLinesMax))
		}
		line, _, _ = strings.Cut(line, "#")
		fields, _ := splitFields(line, columns.separatorFor(line))
		if strings.Join(fields, "") == "" || len(all) == 0 && strings.HasPrefix(line, "sep=") { // an empty row, or a spreadsheet's "sep=" line
			continue
		}
		networks, rest := parseNetworks(columns.fromNetwork(fields))
		if networks == nil && columns.separator == 0 && len(all) == 0 {
			var err error
			if columns, err = parseHeader(line); err != nil {
				return nil, textfile.ErrorAt(path, number, err)
			}
			continue
		}
		location := locationText(rest)
		if columns.separator != 0 {
			location = columns.location(line, fields)
		}
		if networks == nil || location == "" {
			return nil, textfile.ErrorAt(path, number, fmt.Errorf("%q is not %s", line, columns.rowSyntax()))
		}
		value, err := m.internValue(index, location)
		if err != nil {
			return nil, textfile.ErrorAt(path, number, err)
		}
		for _, network := range networks {
			all = append(all, mapEntry{network, value})
		}
	}
	m.compile(all)
	return m, nil
}

// splitFields splits a line at separator, which is a comma, a semicolon, a tab, or a space for any run of
// blanks. If separator is 0, it is detected after the first field. The separator used is returned.
func splitFields(line string, separator byte) ([]string, byte) {
	blanks := " \t"
	if separator == '\t' {
		blanks = " "
	}
	var fields []string
	for line = strings.TrimSpace(line); line != ""; line = strings.TrimLeft(line, blanks) {
		var field string
		if quote := line[0]; (quote == '"' || quote == '\'') && strings.IndexByte(line[1:], quote) >= 0 {
			field, line, _ = strings.Cut(line[1:], string(quote))
			line = strings.TrimLeft(line, blanks)
		} else {
			ends := " \t"
			switch separator {
			case 0:
				ends = " \t,;"
			case ',', ';', '\t':
				ends = string(separator)
			}
			end := strings.IndexAny(line, ends)
			if end < 0 {
				end = len(line)
			}
			field, line = strings.TrimSpace(line[:end]), strings.TrimLeft(line[end:], blanks)
		}
		fields = append(fields, field)
		if separator == 0 {
			separator = ' '
			if line != "" && (line[0] == ',' || line[0] == ';') {
				separator = line[0]
			}
		}
		if line != "" && line[0] == separator {
			line = line[1:]
		}
	}
	if n := len(fields); n > 1 && separator == ' ' { // nginx ends a line with a semicolon
		if fields[n-1] = strings.TrimSuffix(fields[n-1], ";"); fields[n-1] == "" {
			fields = fields[:n-1]
		}
	}
	for i := 1; i+1 < len(fields); i++ {
		if separator != ';' && (!strings.Contains(fields[i], ",") || !strings.Contains(fields[i+1], ",")) {
			continue // a single "50,8" is a point
		}
		latitude, longitude := withDecimalPoint(fields[i]), withDecimalPoint(fields[i+1])
		if isNumber(latitude) && isNumber(longitude) {
			fields[i], fields[i+1] = latitude, longitude
		}
	}
	return fields, separator
}

// withDecimalPoint converts the decimal comma in a number, and drops a comma around it.
func withDecimalPoint(number string) string {
	return strings.Replace(strings.Trim(number, ","), ",", ".", 1)
}

func isNumber(text string) bool {
	_, err := strconv.ParseFloat(text, 64)
	return err == nil
}

// parseNetworks parses the prefix, address or range at the start of fields. It returns the networks, or
// nil if there are none, and the remaining fields.
func parseNetworks(fields []string) ([]netip.Prefix, []string) {
	if len(fields) == 0 {
		return nil, nil
	}
	if network, err := ParseNetwork(fields[0]); err == nil {
		if strings.Contains(fields[0], "/") || len(fields) < 2 {
			return []netip.Prefix{network}, fields[1:]
		}
		first := network.Addr()
		if rest := fields[1:]; rest[0] == "-" && len(rest) > 1 {
			return networksBetween(first, rest[1]), rest[2:]
		}
		last, err := netip.ParseAddr(strings.TrimPrefix(fields[1], "-"))
		if err != nil {
			return []netip.Prefix{network}, fields[1:]
		}
		// 255.255.255.255 is a netmask, except after a multicast or reserved address: there it ends a
		// range.
		if bits, ok := maskBits(last); ok && first.Is4() && !strings.HasPrefix(fields[1], "-") && (bits < 32 || first.As4()[0] < 224) {
			return []netip.Prefix{netip.PrefixFrom(first, bits).Masked()}, fields[2:]
		}
		return networksBetween(first, last.String()), fields[2:]
	}
	first, last, ok := strings.Cut(fields[0], "-")
	if a, err := netip.ParseAddr(first); ok && err == nil && a.Zone() == "" {
		rest := fields[1:]
		if last == "" && len(rest) > 0 {
			last, rest = rest[0], rest[1:]
		}
		return networksBetween(a.Unmap(), last), rest
	}
	address, mask, ok := strings.Cut(fields[0], "/")
	a, err := netip.ParseAddr(address)
	m, errMask := netip.ParseAddr(mask)
	if bits, isMask := maskBits(m); ok && err == nil && errMask == nil && isMask && a.Is4() {
		return []netip.Prefix{netip.PrefixFrom(a, bits).Masked()}, fields[1:]
	}
	return nil, nil
}

// maskBits returns the prefix length of a netmask such as 255.255.255.0, and whether a is a netmask.
func maskBits(a netip.Addr) (int, bool) {
	if !a.Is4() {
		return 0, false
	}
	ones := bits.LeadingZeros32(^addrToUint32(a))
	return ones, ones > 0 && addrToUint32(a)<<ones == 0
}

// networksBetween returns the fewest prefixes that cover an inclusive address range, or nil if the
// range is invalid.
func networksBetween(first netip.Addr, to string) []netip.Prefix {
	last, err := netip.ParseAddr(to)
	if err != nil || last.Zone() != "" {
		return nil
	}
	return netipx.IPRangeFrom(first, last.Unmap()).Prefixes()
}

// headerRow holds the column indexes that the file's header row defines.
type headerRow struct {
	separator                          byte // 0 if the file has no header row
	count                              int
	network, site, latitude, longitude int // -1 if the column is missing
}

// parseHeader parses a row of column names.
func parseHeader(line string) (headerRow, error) {
	fields, separator := splitFields(line, 0)
	// With single tabs, as a spreadsheet saves them, a cell may have spaces or be empty. Several align columns.
	if separator == ' ' && strings.Contains(line, "\t") && !strings.Contains(line, "\t\t") {
		fields, separator = splitFields(line, '\t')
	}
	column := func(name string) int {
		return slices.IndexFunc(fields, func(field string) bool { return strings.EqualFold(field, name) })
	}
	h := headerRow{separator, len(fields), column("network"), column("site"), column("latitude"), column("longitude")}
	hasPoint := h.latitude >= 0 && h.longitude >= 0
	if h.network < 0 || (h.site < 0 && !hasPoint) {
		return h, fmt.Errorf("%q is not %s, or %s", line, entrySyntax, headerSyntax)
	}
	return h, nil
}

// fromNetwork returns the fields of a row from its network on. Below a header, a range or a netmask may share a cell.
func (h *headerRow) fromNetwork(fields []string) []string {
	fields = fields[min(h.network, len(fields)):]
	if h.separator == 0 || len(fields) == 0 || !strings.Contains(fields[0], " ") {
		return fields
	}
	words := strings.Fields(fields[0])
	if _, rest := parseNetworks(words); len(rest) > 0 {
		return fields
	}
	return append(words, fields[1:]...)
}

// rowSyntax says what a row must look like.
func (h *headerRow) rowSyntax() string {
	if h.separator == '\t' {
		return "a network and a location in the header's columns, with one tab between columns"
	}
	return entrySyntax
}

// separatorFor returns the separator of a row. Below a header with tabs, a row that was typed or aligned
// by hand has no tab, or more than the header.
func (h *headerRow) separatorFor(line string) byte {
	tabs := strings.Count(line, "\t")
	if h.separator == '\t' && (tabs == 0 || tabs >= h.count) {
		return ' '
	}
	return h.separator
}

// location returns the PoP name or "latitude,longitude" of a row, or "" if it has neither.
func (h *headerRow) location(line string, fields []string) string {
	if h.site >= 0 && h.site < len(fields) && fields[h.site] != "" {
		site := fields[h.site]
		quoted := strings.Contains(line, `"`+site+`"`) || strings.Contains(line, "'"+site+"'")
		if h.separator == '\t' && !quoted && strings.ContainsAny(site, " ;") && !strings.Contains(site, ",") {
			return "" // a remark or another column follows the PoP without a tab
		}
		return site
	}
	if h.latitude >= 0 && h.longitude >= 0 && max(h.latitude, h.longitude) < len(fields) {
		return withDecimalPoint(fields[h.latitude]) + "," + withDecimalPoint(fields[h.longitude])
	}
	return ""
}

// locationText returns the PoP name or "latitude,longitude" at the start of fields, or "" if there are
// no fields.
func locationText(fields []string) string {
	if len(fields) == 0 {
		return ""
	}
	if len(fields) > 1 && isNumber(strings.TrimSuffix(fields[0], ",")) && isNumber(strings.TrimPrefix(fields[1], ",")) {
		return strings.TrimSuffix(fields[0], ",") + "," + strings.TrimPrefix(fields[1], ",")
	}
	if len(fields) > 2 && fields[1] == "," {
		return fields[0] + "," + fields[2]
	}
	return fields[0]
}
