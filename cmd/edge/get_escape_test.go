package main

import (
	"net/http"
	"strings"
	"testing"
)

func TestGetEscapesControlCharacters(t *testing.T) {
	const text = "a\u009b2J"
	header := http.Header{"Vary": {text}}
	f := fetchResult{interimResponses: []interimResponse{{103, header}}, response: &http.Response{Status: "200 " + text, Header: header, Trailer: header}}
	var out strings.Builder
	f.report(&out)
	if got := out.String(); strings.Contains(got, text) || strings.Count(got, "a%C2%9B2J") != 5 {
		t.Errorf("%q", got)
	}
}
