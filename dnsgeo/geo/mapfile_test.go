package geo

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"edgecdn/internal/textfiletest"
)

const byteOrderMark = "\ufeff"

func encodeUTF16(text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(byteOrderMark + text)) {
		out = append(out, byte(unit), byte(unit>>8))
	}
	return string(out)
}

func writeMap(t testing.TB, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "map")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestMapFileSyntax(t *testing.T) {
	for name, line := range map[string]string{
		"as documented":             "198.51.100.0/24 nrt",
		"a point":                   "198.51.100.0/24 35.8,140.4",
		"a point with a space":      "198.51.100.0/24 35.8, 140.4",
		"a point in columns":        "198.51.100.0/24\t35.8\t140.4",
		"a third column":            "198.51.100.0/24\tnrt\tTokyo office",
		"capitals":                  "198.51.100.0/24 NRT",
		"quotes":                    `198.51.100.0/24 "nrt"`,
		"quotes around the network": `"198.51.100.0/24" nrt`,
		"nginx":                     "198.51.100.0/24 nrt;",
		"nginx, with a space":       "198.51.100.0/24 nrt ; # Tokyo",
		"a range":                   "198.51.100.0 - 198.51.100.255 nrt",
		"a range without spaces":    "198.51.100.0-198.51.100.255 nrt",
		"a range in columns":        `"198.51.100.0","198.51.100.255","nrt","Tokyo"`,
		"a range of other bounds":   "198.51.100.3 - 198.51.103.9 nrt",
		"a netmask":                 "198.51.100.0 255.255.255.0 nrt",
		"a netmask behind a slash":  "198.51.100.0/255.255.255.0 nrt",
		"an address with its mask":  "198.51.100.77 255.255.255.0 nrt",
		"an address":                "198.51.100.7 nrt",
		"commas":                    "198.51.100.0/24,nrt",
		"commas and a point":        "198.51.100.0/24,35.8,140.4",
		"semicolons":                "198.51.100.0/24;nrt;Tokyo, 3rd floor",
		"semicolons and commas":     "198.51.100.0/24;35,8;140,4",
		"a heading":                 "network,country,site\n198.51.100.0/24,JP,nrt",
		"a heading with a point":    "Network;City;Latitude;Longitude\n198.51.100.0/24;Tokyo;35,8;140,4",
		"columns in another order":  "note,site,network\nNew York,nrt,198.51.100.0/24",
		"a location and a site":     "network,site,location\n198.51.100.0/24,nrt,Tokyo",
		"a heading with a range":    "network,last,site\n198.51.100.0,198.51.100.255,nrt",
		"rows without anything":     "sep=;\n;;\nnetwork;site;note\n198.51.100.0/24;nrt;\n;;",
		"a remark without a space":  "198.51.100.0/24 nrt#Tokyo",
		"UTF-16":                    encodeUTF16("198.51.100.0/24 nrt\r\n"),
	} {
		m, err := readMapFile(writeMap(t, line+"\n"))
		if strings.HasPrefix(line, "\xff\xfe") {
			m, err = readMapFile(writeMap(t, line))
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		location, _ := m.Locate(netip.MustParseAddr("198.51.100.7"))
		if !strings.EqualFold(location.Site, "nrt") && location.Point != (Point{35.8, 140.4}) || location.Source != "map" {
			t.Errorf("%s: %+v", name, location)
		}
	}
	for line, want := range map[string]string{
		"198.51.100.0/24 ":                  "map:3: ",
		"198.51.100.9 - 198.51.100.1 nrt":   "map:3: ",
		"198.51.100.0 0.0.0.255 nrt":        "map:3: ",
		"198.51.100.0 - 2001:db8::1 nrt":    "map:3: ",
		"198.51.100.0/24,135.8,140.4":       "map:3: ",
		"16777216,16777471,AU,Australia":    "map:3: ",
		"192.0.2.1 fra\n198.51.100.0/x nrt": "map:4: ",
	} {
		if _, err := parseMap("# a map\n\n"+line+"\n", "map"); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: %v, want %q", line, err, want)
		}
	}
}

// A column with another name is never guessed.
func TestMapFileRefusesOtherColumnNames(t *testing.T) {
	for _, c := range []struct{ header, row, names string }{
		{"NAME,site", "198.51.100.0/24,nrt", "cidr prefix subnet range start from ip"},
		{"gateway,NAME,site", "192.0.2.1,198.51.100.0/24,nrt", "cidr prefix subnet range start from"},
		{"network,NAME", "198.51.100.0/24,nrt", "pop location datacenter"},
		{"network,NAME,longitude", "198.51.100.0/24,35.8,140.4", "lat"},
		{"network,latitude,NAME", "198.51.100.0/24,35.8,140.4", "lon lng long"},
	} {
		for name := range strings.FieldsSeq(c.names) {
			header := strings.Replace(c.header, "NAME", name, 1)
			_, err := parseMap("# a map\n"+header+"\n"+c.row+"\n", "map")
			got := fmt.Sprint(err)
			if !strings.HasPrefix(got, fmt.Sprintf("map:2: %q", header)) || !strings.HasSuffix(got, headerSyntax) {
				t.Errorf("%s: got %v, want an error with the line and the names of the columns", header, err)
			}
		}
	}
	_, err := parseMap("network,site,lat,lon\n198.51.100.0/24,,35.8,140.4\n", "map")
	if !strings.HasPrefix(fmt.Sprint(err), "map:2: ") {
		t.Errorf("a row with only such columns: got %v, want an error in line 2", err)
	}
}

func TestMapFileIgnoresOtherColumns(t *testing.T) {
	m, err := parseMap("cidr,network,location,site\n192.0.2.0/24,198.51.100.0/24,Tokyo,nrt\n", "map")
	if err != nil {
		t.Fatal(err)
	}
	location, _ := m.Locate(netip.MustParseAddr("198.51.100.7"))
	if location.Site != "nrt" {
		t.Errorf("got the PoP %q, want nrt", location.Site)
	}
}

func TestMapFileRowsBelowAHeader(t *testing.T) {
	for _, separator := range []string{"\t", ",", ";"} {
		for _, network := range []string{"198.51.100.0 - 198.51.100.255", "198.51.100.0 255.255.255.0"} {
			text := strings.ReplaceAll("network|country|site\n"+network+"|JP|nrt", "|", separator)
			m, err := parseMap(text, "map")
			if err != nil {
				t.Fatal(err)
			}
			if location, _ := m.Locate(netip.MustParseAddr("198.51.100.7")); location.Site != "nrt" {
				t.Errorf("%q: got %q, want nrt", text, location.Site)
			}
		}
	}
	for _, row := range []string{"\tnrt Tokyo office", "\tnrt;", " nrt\tJP", "\t\tnrt"} {
		_, err := parseMap("network\tsite\tnote\n198.51.100.0/24"+row, "map")
		if got := fmt.Sprint(err); !strings.HasPrefix(got, "map:2: ") || !strings.Contains(got, "one tab between") {
			t.Errorf("%q: got %v, want an error about tabs in line 2", row, err)
		}
	}
}

func TestMapFileColumnsAreNotMisread(t *testing.T) {
	const network = "198.51.100.0/24"
	for text, want := range map[string]string{ // want is the PoP, the point, or the start of the error
		"network\tcity\tsite\nNET\tNew York\tiad":                   "iad",
		"network\tcity name\tsite\nNET\t\"New York\"\tiad":          "iad",
		"network\tcity\tsite\tnote\nNET\t\tiad\toffice":             "iad",
		"network\t\tcity\tsite\nNET\tBoston\t\tiad":                 "iad",
		"network\tcity\tsite\nNET Boston iad":                       "iad",
		"network\tsite\nNET\t\"New York\"":                          "New York",
		"network\tsite\nNET\t\tiad":                                 "iad",
		"network\tcity\tlatitude\tlongitude\nNET\tLe Mans\t48\t0,2": "{48 0.2}",
		"network,latitude,longitude\nNET,\"35,8\",140":              "{35.8 140}",
		"network latitude longitude\nNET 35.8, 140.4":               "{35.8 140.4}",
		"NET\t35,8\t140,4":                                          "{35.8 140.4}",
		`NET,"35,8","140,4"`:                                        "{35.8 140.4}",
		"NET 35,8 3":                                                "{35 8}",
		"NET 35, 140":                                               "{35 140}",
		"network,latitude,longitude\nNET,n/a,140.4":                 `map:2: "n/a,140.4" is not a valid location`,
		"network,latitude,longitude\nNET,38.9,\u221277.5":           "map:2: \"38.9,\u221277.5\" is not a valid",
		"network,latitude,longitude,note\nNET,38.9,,office":         `map:2: "38.9," is not a valid location`,
	} {
		m, err := parseMap(strings.Replace(text, "NET", network, 1), "map")
		got := fmt.Sprint(err)
		if err == nil {
			location, _ := m.Locate(netip.MustParseAddr("198.51.100.7"))
			got = cmp.Or(location.Site, fmt.Sprint(location.Point))
		}
		if got != want && (err == nil || !strings.HasPrefix(got, want)) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestMapFileIgnoresEditorFormatting(t *testing.T) {
	const seed = 1
	r := rand.New(rand.NewPCG(seed, 1))
	all := []string{"192.0.2.0/24 fra", "192.0.2.7 nrt", "198.51.100.0/24,35.8,140.4", `"203.0.113.0/24";"iad"`, "2001:db8::/32 fra"}
	content := func(text string) string {
		t.Helper()
		m, err := readMapFile(writeMap(t, text))
		if err != nil {
			t.Fatalf("seed %d: %q: %v", seed, text, err)
		}
		var b strings.Builder
		for _, a := range []string{"192.0.2.1", "192.0.2.7", "198.51.100.1", "203.0.113.1", "2001:db8::1", "10.0.0.1"} {
			location, network := m.Locate(netip.MustParseAddr(a))
			fmt.Fprintln(&b, a, network, location)
		}
		return b.String()
	}
	want := content(strings.Join(all, "\n"))
	for range 200 {
		text := textfiletest.FormatRandomly(r, all, textfiletest.CommentSyntax{Prefix: "#", BeforeFirstEntry: true, Inline: true})
		if r.IntN(4) == 0 {
			text = encodeUTF16(strings.TrimPrefix(text, byteOrderMark))
		}
		if got := content(text); got != want {
			t.Fatalf("seed %d: %q\n%s\nwant\n%s", seed, text, got, want)
		}
	}
}
