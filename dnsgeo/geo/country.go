package geo

// country.go holds the built-in table of countries. Address ranges come from iploc, and centres of
// population from GeoNames.

import (
	_ "embed"
	"net/netip"
	"strconv"
	"strings"
)

//go:embed centroids.csv
var centroidsCSV string

// Country describes a country.
type Country struct {
	Name, Continent string
	Centre          Point  // centre of population
	vector          Vector // Centre as a Vector
}

// Countries maps ISO 3166-1 alpha-2 codes to countries. It must not be modified.
var Countries = countryTable()

// countriesByContinent lists the countries of each continent. A country that spans two continents is
// listed under the one where most of its people live.
var countriesByContinent = map[string]string{
	"AF": "AO BF BI BJ BW CD CF CG CI CM CV DJ DZ EG EH ER ET GA GH GM GN GQ GW KE KM LR LS LY MA MG ML MR MU MW MZ NA NE NG RE RW SC SD SH SL SN SO SS ST SZ TD TG TN TZ UG YT ZA ZM ZW",
	"AN": "AQ BV GS HM TF",
	"AS": "AE AF AM AZ BD BH BN BT CC CN CX CY GE HK ID IL IN IO IQ IR JO JP KG KH KP KR KW KZ LA LB LK MM MN MO MV MY NP OM PH PK PS QA SA SG SY TH TJ TL TM TR TW UZ VN YE",
	"EU": "AD AL AT AX BA BE BG BY CH CZ DE DK EE ES FI FO FR GB GG GI GR HR HU IE IM IS IT JE LI LT LU LV MC MD ME MK MT NL NO PL PT RO RS RU SE SI SJ SK SM UA VA XK",
	"NA": "AG AI AW BB BL BM BQ BS BZ CA CR CU CW DM DO GD GL GP GT HN HT JM KN KY LC MF MQ MS MX NI PA PM PR SV SX TC TT US VC VG VI",
	"OC": "AS AU CK FJ FM GU KI MH MP NC NF NR NU NZ PF PG PN PW SB TK TO TV UM VU WF WS",
	"SA": "AR BO BR CL CO EC FK GF GY PE PY SR UY VE",
}

func countryTable() map[string]Country {
	table := make(map[string]Country)
	for continent, members := range countriesByContinent {
		for code := range strings.FieldsSeq(members) {
			table[code] = Country{Continent: continent}
		}
	}
	for line := range strings.Lines(centroidsCSV) {
		fields := strings.SplitN(line, ",", 4)
		if len(fields) != 4 || strings.HasPrefix(line, "#") {
			continue
		}
		lat, err1 := strconv.ParseFloat(fields[1], 64)
		lon, err2 := strconv.ParseFloat(fields[2], 64)
		if err1 != nil || err2 != nil { // the header row
			continue
		}
		at := Point{lat, lon}
		table[fields[0]] = Country{strings.Trim(fields[3], "\"\r\n"), table[fields[0]].Continent, at, at.Vector()}
	}
	return table
}

// outlyingCities are hosting cities that are nearer to another country's centre, or to
// another entry here, than to the centre of their own country.
var outlyingCities = map[string][]Point{
	"AU": {{-32.0, 115.9}, {-12.5, 130.8}},               // Perth, Darwin
	"BR": {{-3.1, -60.0}, {-3.7, -38.5}},                 // Manaus, Fortaleza
	"CA": {{43.7, -79.4}, {45.5, -73.6}, {49.3, -123.1}}, // Toronto, Montreal, Vancouver
	"IN": {{28.6, 77.2}, {13.0, 77.6}, {22.6, 88.4}},     // Delhi, Bengaluru, Kolkata
	"NG": {{6.5, 3.4}},                                   // Lagos
	"PK": {{33.7, 73.1}},                                 // Islamabad
	"SA": {{26.4, 50.1}},                                 // Dammam
	"ZA": {{-29.9, 31.0}},                                // Durban
	"RU": {
		{55.8, 37.6}, {59.9, 30.3}, {55.0, 82.9}, // Moscow, Saint Petersburg, Novosibirsk
		{56.0, 92.9}, {48.5, 135.1}, {43.1, 131.9}, // Krasnoyarsk, Khabarovsk, Vladivostok
	},
	"US": {
		{39.0, -77.5}, {40.7, -74.0}, {42.4, -71.1}, {25.8, -80.2}, // Ashburn, New York, Boston, Miami
		{45.0, -93.3}, {34.1, -118.2}, {47.6, -122.3}, // Minneapolis, Los Angeles, Seattle
	},
}

// CountryAt estimates the country of a PoP, which is configured with coordinates only. Near
// a border, the result may be the neighbouring country.
func CountryAt(at Vector) string {
	best, nearness := "", -2.0
	consider := func(code string, v Vector) {
		if n := at.dot(v); n > nearness || n == nearness && code < best {
			best, nearness = code, n
		}
	}
	for code, c := range Countries {
		consider(code, c.vector)
	}
	for code, cities := range outlyingCities {
		for _, city := range cities {
			consider(code, city.Vector())
		}
	}
	return best
}

// NetworkBitsV4 and NetworkBitsV6 are the prefix lengths of a typical client network. A resolver
// cache that serves one such network gets one answer.
const NetworkBitsV4, NetworkBitsV6 = 24, 56

// NetworkBits returns NetworkBitsV4 or NetworkBitsV6, by the family of addr.
func NetworkBits(addr netip.Addr) int {
	if addr.Is4() {
		return NetworkBitsV4
	}
	return NetworkBitsV6
}

// IsCode reports whether s has the form of a country or continent code: two capital letters.
func IsCode(s string) bool {
	return len(s) == 2 && s[0] >= 'A' && s[0] <= 'Z' && s[1] >= 'A' && s[1] <= 'Z'
}
