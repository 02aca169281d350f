package unit

import (
	"strings"
	"testing"
)

func TestRate(t *testing.T) {
	for in, want := range map[string]string{
		"1Gbit": "1Gbit", "1 Gbit/s": "1Gbit", "1Gbps": "1Gbit", "500mbit": "500Mbit", " 100 MBit/s ": "100Mbit",
		"100mbps": "100Mbit", "100 Mb/s": "100Mbit", "941 Mbits/sec": "941Mbit", "1\u00a0Gbit": "1Gbit",
		"2.5Gbit": "2.5Gbit", "1000Mbit": "1Gbit", "0.1Gbit": "100Mbit", "32.3Mbit": "32.3Mbit",
	} {
		var got Rate
		if err := got.UnmarshalText([]byte(in)); err != nil || got.String() != want {
			t.Errorf("%q is %v (%v), want %s", in, got, err, want)
		}
	}
	var got Rate
	if err := got.UnmarshalText([]byte("1Gbit")); err != nil || got != 1_000_000_000 {
		t.Errorf("1Gbit is %d bit/s (%v), want a power of 1000", got, err)
	}
}

func TestUnclearRatesAreRefused(t *testing.T) {
	for _, in := range []string{
		"100MB", "100MBps", "100MB/s", "100MBPS", "100Mb", "1G", "1000", "0", "", "Gbit", "0Mbit", "-1Gbit", "2,5Gbit",
		"1 0Gbit", "1e3Mbit", "NaNGbit", "1Gibit", "500kbit", strings.Repeat("9", 400) + "Gbit",
	} {
		var got Rate
		err := got.UnmarshalText([]byte(in))
		if err == nil || !strings.Contains(err.Error(), "such as 100Mbit or 1Gbit") {
			t.Errorf("%q gives %v and %v, want an error that shows the right form", in, got, err)
		}
	}
}
