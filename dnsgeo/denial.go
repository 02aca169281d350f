package dnsgeo

// denial.go implements compact denial of existence (RFC 9824). A negative answer has one NSEC record
// for the queried name itself, generated on demand. It lists the name's types, or NXNAME if the name
// does not exist. This needs only one signature and reveals no other names in the zone.

import (
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// nameBytesMax is the maximum length of a name in wire format (RFC 1035 2.3.4).
const nameBytesMax = 255

// newNSEC returns the NSEC record for a name with the given types. If types is nil, the name does not
// exist. ttl must be the lesser of the SOA record's TTL and its minimum field (RFC 9077).
func newNSEC(name string, types []uint16, ttl uint32) *dns.NSEC {
	bitmap := append(slices.Clone(types), dns.TypeRRSIG, dns.TypeNSEC)
	if types == nil {
		bitmap = append(bitmap, dns.TypeNXNAME)
	}
	slices.Sort(bitmap)
	return &dns.NSEC{
		Hdr:        dns.RR_Header{Name: name, Rrtype: dns.TypeNSEC, Class: dns.ClassINET, Ttl: ttl},
		NextDomain: nextCanonicalName(dns.CanonicalName(name)),
		TypeBitMap: slices.Compact(bitmap),
	}
}

// nextCanonicalName returns the next name in canonical order (RFC 4034 6.1), normally by prepending a
// label of one zero byte. If name is too long for that, it returns a following name at the same or a
// higher level (RFC 4471 3.1.2).
func nextCanonicalName(name string) string {
	if wireNameLen(name)+2 <= nameBytesMax {
		return `\000.` + strings.TrimPrefix(name, ".")
	}
	for name != "." {
		labels := dns.SplitDomainName(name)
		first, rest := []byte(unescape(labels[0])), strings.Join(labels[1:], ".")+"."
		// No label can be prepended. Increment the last byte of the first label that is below 0xff, and
		// drop the bytes after it.
		for n := len(first); n > 0; n-- {
			if c := first[n-1]; c < 0xff {
				if c++; c >= 'A' && c <= 'Z' {
					c = 'Z' + 1 // canonical names have no upper-case letters
				}
				first[n-1] = c
				return escape(first[:n]) + "." + rest
			}
		}
		name = rest
	}
	return "."
}

func wireNameLen(name string) int {
	n := 1
	for _, label := range dns.SplitDomainName(name) {
		n += 1 + len(unescape(label))
	}
	return n
}

// unescape converts a label from presentation format to raw bytes.
func unescape(label string) string {
	if !strings.Contains(label, `\`) {
		return label
	}
	var b strings.Builder
	for i := 0; i < len(label); i++ {
		switch c := label[i]; {
		case c != '\\' || i+1 == len(label):
			b.WriteByte(c)
		case i+3 < len(label) && isDigit(label[i+1]) && isDigit(label[i+2]) && isDigit(label[i+3]):
			b.WriteByte((label[i+1]-'0')*100 + (label[i+2]-'0')*10 + label[i+3] - '0')
			i += 3
		default:
			i++
			b.WriteByte(label[i])
		}
	}
	return b.String()
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// escape converts a label to presentation format. It writes all bytes except lower-case letters,
// digits, "-" and "_" as \DDD.
func escape(label []byte) string {
	var b strings.Builder
	for _, c := range label {
		if isDigit(c) || c >= 'a' && c <= 'z' || c == '-' || c == '_' {
			b.WriteByte(c)
			continue
		}
		b.Write([]byte{'\\', '0' + c/100, '0' + c/10%10, '0' + c%10})
	}
	return b.String()
}
