package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

func TestTXTValuesMayStartWithADash(t *testing.T) {
	acme := "--" + strings.Repeat("a", 41)
	for line, want := range map[string]string{
		"_a -hX9_q --for 1h":              "_a [-hX9_q] 1h0m0s false",
		"--token -t --add _a b " + acme:   "_a [b " + acme + "] 24h0m0s true",
		"--for=1m _a -1 --data dir --add": "_a [-1] 1m0s true",
		"_a -- --add":                     "_a [--add] 24h0m0s false",
		"_a b --fro 1h":                   "unknown flag --fro",
		"_a b -for 1h":                    "unknown flag -f",
	} {
		var c cli
		_, err := kong.Must(&c).Parse(insertDashesBeforeTXTValues(joinTokenFlag(strings.Fields("dns txt put " + line))))
		put := c.DNS.TXT.Put
		got := fmt.Sprintf("%s %v %v %v", put.Name, put.Values, put.For, put.Add)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}
