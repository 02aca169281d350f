package h3

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"edgecdn/request/message"
	"edgecdn/server/gate"
)

// decodeSection decodes a field section into a list of fields.
func decodeSection(b []byte) (got []message.Field, err error) {
	s := sectionDecoder{unread: b}
	if err := s.readPrefix(); err != nil {
		return nil, err
	}
	for len(s.unread) > 0 {
		name, value, err := s.next()
		if err != nil {
			return nil, err
		}
		got = append(got, message.Field{Name: name, Value: value})
	}
	return got, nil
}

func TestEncode(t *testing.T) {
	for _, tt := range []struct {
		status int
		fields []message.Field
		want   string
	}{
		{200, nil, "0000 d9"},
		{206, nil, "0000 ff02"},
		{418, nil, "0000 5f09 03343138"},
		{304, []message.Field{{Name: "vary", Value: "accept-encoding"}, {Name: "etag", Value: `"ab"`}}, "0000 da fb 57 04 22616222"},
		{200, []message.Field{{Name: "cache-status", Value: "edge"}, {Name: "age", Value: "7"}}, ""},
	} {
		got := Encode(nil, tt.status, tt.fields)
		back, err := decodeSection(got)
		want := append([]message.Field{{Name: ":status", Value: fmt.Sprint(tt.status)}}, tt.fields...)
		if err != nil || !reflect.DeepEqual(back, want) {
			t.Errorf("%d %v came back as %v, %v", tt.status, tt.fields, back, err)
		}
		if wire, err := hex.DecodeString(strings.ReplaceAll(tt.want, " ", "")); err != nil || tt.want != "" && !bytes.Equal(got, wire) {
			t.Errorf("%d %v: %x, want %x", tt.status, tt.fields, got, wire)
		}
	}
}

// TestQPACKExample decodes the example in RFC 9204 B.1.
func TestQPACKExample(t *testing.T) {
	b, _ := hex.DecodeString("0000510b2f696e6465782e68746d6c")
	got, err := decodeSection(b)
	if want := []message.Field{{Name: ":path", Value: "/index.html"}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v, %v", got, err)
	}
}

// TestIntegers checks the examples in RFC 7541 C.1 and the limits in RFC 9204 4.1.1.
func TestIntegers(t *testing.T) {
	for _, tt := range []struct {
		bits uint
		n    uint64
		want string
	}{
		{5, 10, "0a"}, {5, 1337, "1f9a0a"}, {8, 42, "2a"}, {5, 30, "1e"}, {5, 31, "1f00"}, {7, 127, "7f00"},
		{8, 1<<62 - 1, "ff80feffffffffffff3f"},
	} {
		got := appendInteger(nil, 0, tt.bits, tt.n)
		back, used := readInteger(got, tt.bits)
		if hex.EncodeToString(got) != tt.want || back != tt.n || used != len(got) {
			t.Errorf("%d in %d bits: %x, which is %d in %d bytes; want %s", tt.n, tt.bits, got, back, used, tt.want)
		}
		for i := range got {
			if _, used := readInteger(got[:i], tt.bits); used != 0 {
				t.Errorf("%x: %d bytes were enough", got, i)
			}
		}
	}
	if _, used := readInteger(appendInteger(nil, 0, 8, 1<<62), 8); used != -1 {
		t.Error("63 bits were taken")
	}
}

// FuzzFieldSection checks that no input crashes the decoder, and that decoded fields survive a round
// trip.
func FuzzFieldSection(f *testing.F) {
	for _, fields := range [][]message.Field{nil, getFields("/"), getFields("/a?b", message.Field{Name: "cookie", Value: "x"}, message.Field{Name: "x-odd", Value: "\x00ü"})} {
		f.Add(appendFields([]byte{0, 0}, fields))
	}
	f.Add([]byte{0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f})
	f.Add([]byte{0, 0x80, 0xd1})
	limits := gate.Limits{}.WithDefaults()
	f.Fuzz(func(t *testing.T, b []byte) {
		fields, err := decodeSection(b)
		if err == nil {
			again, err := decodeSection(appendFields([]byte{0, 0}, fields))
			if err != nil || len(again) != len(fields) || len(fields) > 0 && !reflect.DeepEqual(again, fields) {
				t.Fatalf("%v came back as %v, %v", fields, again, err)
			}
		}
		var h gate.Header
		h.Reset(false, &limits)
		_, err = readSection(b, nil, &h)
		h.ValidateRequest(true)
		if err == nil && !h.TooLong && h.MalformedReason == "" {
			for _, field := range h.Fields {
				if !gate.ValidName(field.Name) || !gate.ValidValue(field.Value) {
					t.Fatalf("let %q: %q through", field.Name, field.Value)
				}
			}
			if h.Method == "" || h.Path == "" && h.Method != "CONNECT" {
				t.Fatalf("let %+v through", h)
			}
		}
		_, _ = readTrailers(b, &limits)
	})
}
