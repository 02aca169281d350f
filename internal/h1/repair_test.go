package h1

import (
	"fmt"
	"testing"
)

func TestRepairHead(t *testing.T) {
	const ok = "HTTP/1.1 200 OK\r\n"
	for in, want := range map[string]string{
		ok + "A : b\r\n\r\n":                                  "[{a b}] ok",
		ok + "A  : b : c\r\nD: e\r\n\r\n":                     "[{a b : c} {d e}] ok",
		"HTTP/1.1 200 OK\nA: b\nC: d\n\n":                     "[{a b} {c d}] ok",
		ok + "A: b\nC: d\r\n\n":                               "[{a b} {c d}] ok",
		ok + "A: b,\r\n\t c\r\n  d\r\nE: f\r\n\r\n":           "[{a b, c d} {e f}] ok",
		ok + "Content-Length : 3\r\n\r\n":                     "[] " + FaultHeaderColon.Error(),
		ok + "Transfer-Encoding : chunked\r\n\r\n":            "[] " + FaultHeaderColon.Error(),
		ok + "Content-Length: 3\r\n 4\r\n\r\n":                "[{content-length 3}] " + FaultLineFolding.Error(),
		ok + "A: b\r\nTransfer-Encoding:\r\n chunked\r\n\r\n": "[{a b}] " + FaultLineFolding.Error(),
		ok + " A: b\r\n\r\n":                                  "[] " + FaultLineFolding.Error(),
		ok + "A B: c\r\n\r\n":                                 "[] " + FaultHeaderColon.Error(),
		ok + ": c\r\n\r\n":                                    "[] " + FaultName.Error(),
		ok + "A: b\rC: d\r\n\r\n":                             "[] " + FaultBareCR.Error(),
		ok + "A: b\x00\r\n\r\n":                               "[] " + FaultValue.Error(),
		ok + "no colon\r\n\r\n":                               "[] " + FaultHeaderColon.Error(),
	} {
		if end := LenientHeadEnd([]byte(in + "body\n\n")); end != len(in) {
			t.Errorf("%q ends at %d, not at %d", in, end, len(in))
		}
		for n := range in {
			if end := LenientHeadEnd([]byte(in[:n])); end != 0 {
				t.Errorf("%q ends at %d", in[:n], end)
			}
		}
		var r Response
		fields, fault := ReadResponse(&r, []fieldLine(nil), RepairHead([]byte(in)), testFieldsMax)
		outcome := "ok"
		if fault != 0 {
			outcome = fault.Error()
		}
		if got := fmt.Sprint(fields, " ", outcome); got != want {
			t.Errorf("%q: %s, want %s", in, got, want)
		}
	}
}
