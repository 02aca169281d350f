package view

import (
	"net/url"
	"testing"
)

func TestFilterReadsWhatPeopleType(t *testing.T) {
	request := Summary{Host: "xn--caf-dma.test", Target: "/caf%C3%A9/menu", ID: "1f", Status: 404}
	for query, want := range map[string]bool{
		"path=/café+&host=+https://Café.test/&id=1f+": true,
		"status=404,+5xx":              true,
		"status=5xx+4XX":               true,
		"status=301,+5xx":              false,
		"status=404,5xx&outcome=error": false,
		"slower=+500+ms":               false,
	} {
		values, _ := url.ParseQuery(query)
		f, err := ParseFilter(values.Get)
		if err != nil || f.matches(&request) != want {
			t.Errorf("%s: error %v, want a match to be %v", query, err, want)
		}
	}
}
