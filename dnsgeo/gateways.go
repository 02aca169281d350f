package dnsgeo

// gateways.go lists the regions whose international traffic does not follow great circles, and the
// cities that it passes through. distance.go uses this data. Each entry must be justified by the layout
// of real networks, not only by a better benchmark score.

import "edgecdn/dnsgeo/geo"

var (
	frankfurt    = &gateway{"Frankfurt", geo.Point{Latitude: 50.1, Longitude: 8.7}.Vector()}
	fujairah     = &gateway{"Fujairah", geo.Point{Latitude: 25.1, Longitude: 56.3}.Vector()}
	hongKong     = &gateway{"Hong Kong", geo.Point{Latitude: 22.3, Longitude: 114.2}.Vector()}
	johannesburg = &gateway{"Johannesburg", geo.Point{Latitude: -26.2, Longitude: 28.0}.Vector()}
	marseille    = &gateway{"Marseille", geo.Point{Latitude: 43.3, Longitude: 5.4}.Vector()}
	miami        = &gateway{"Miami", geo.Point{Latitude: 25.8, Longitude: -80.2}.Vector()}
	moscow       = &gateway{"Moscow", geo.Point{Latitude: 55.8, Longitude: 37.6}.Vector()}
	mumbai       = &gateway{"Mumbai", geo.Point{Latitude: 19.1, Longitude: 72.9}.Vector()}
	sanJose      = &gateway{"San Jose", geo.Point{Latitude: 37.3, Longitude: -121.9}.Vector()}
	singapore    = &gateway{"Singapore", geo.Point{Latitude: 1.3, Longitude: 103.9}.Vector()}
)

// regions lists the regions. A country that is in none of them connects directly.
var regions = []region{
	{
		// The cables along Africa's coasts end in Europe, and neighbours often exchange traffic there.
		countries: "AO BF BI BJ CD CF CG CI CM CV DJ DZ EG EH ER ET GA GH GM GN GQ GW LR LY MA ML MR NE NG SC SD SH SL SN SO SS ST TD TG TN",
		gateways:  []*gateway{marseille},
	},
	{
		// Southern and eastern Africa also reach each other, over land and along the east coast.
		countries:      "BW KE KM LS MG MW MZ NA RW SZ TZ UG YT ZA ZM ZW",
		gateways:       []*gateway{marseille},
		hasDirectLinks: true,
	},
	{
		// Mauritius and Réunion lie on the cable from South Africa to Malaysia.
		countries: "MU RE",
		gateways:  []*gateway{marseille, johannesburg, singapore},
	},
	{
		// The Levant and the Red Sea coast buy transit in Europe, across the Mediterranean.
		countries: "IL JO LB PS SA SY YE",
		gateways:  []*gateway{marseille},
	},
	{
		// The Gulf states share regional cables, and lie on those between Europe and India.
		countries:      "AE BH KW OM QA",
		gateways:       []*gateway{marseille, mumbai},
		hasDirectLinks: true,
	},
	{
		// Land routes from Turkey, Iran, Iraq, the Caucasus and Central Asia lead to central Europe.
		countries: "AF AM AZ GE IQ IR KG KZ TJ TM TR UZ",
		gateways:  []*gateway{frankfurt},
	},
	{
		// Russia's exchange points and international links are in the west of the country.
		countries: "RU",
		gateways:  []*gateway{moscow},
	},
	{
		// Little traffic crosses the Himalayas. South Asia's cables run west through Suez and east
		// to Singapore and Hong Kong.
		countries:      "BD BT IN LK MV NP",
		gateways:       []*gateway{marseille, singapore, hongKong},
		hasDirectLinks: true,
	},
	{
		// Pakistan is on the same cables and has others to the Gulf, but no land route to India.
		countries: "PK",
		gateways:  []*gateway{marseille, singapore, hongKong, fujairah},
	},
	{
		// East and Southeast Asia are densely connected. They reach other continents through the
		// Strait of Malacca or across the Pacific, and rarely across Siberia.
		countries:      "BN CN FM GU HK ID JP KH KP KR LA MH MM MN MO MP MY PH PW SG TH TL TW VN",
		gateways:       []*gateway{singapore, sanJose},
		hasDirectLinks: true,
	},
	{
		// Few routes cross the Amazon, so the north of South America connects through Florida.
		countries: "CO EC GF GY SR VE",
		gateways:  []*gateway{miami},
	},
	{
		// The rest of South America is connected over land, and most of its cables lead to the
		// United States, not to Africa or Europe.
		countries:      "AR BO BR CL FK PE PY UY",
		gateways:       []*gateway{miami},
		hasDirectLinks: true,
	},
}
