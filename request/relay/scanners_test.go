package relay

// scanners_test.go compares the scanners with simple parsers that see the whole stream at once.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// scanInPieces feeds a stream to s in random pieces, and returns the offsets of the boundaries that s reports.
func scanInPieces(t *testing.T, s scanner, stream []byte, seed uint64) (boundaries []int) {
	random := rand.New(rand.NewPCG(seed, 0))
	for at := 0; at < len(stream); {
		piece := stream[at:min(at+1+random.IntN(1<<random.IntN(12)), len(stream))]
		n := s.scan(piece)
		if n < 1 || n > len(piece) {
			t.Fatalf("at offset %d, scan consumed %d bytes, want 1 to %d", at, n, len(piece))
		}
		if at += n; s.atBoundary() {
			boundaries = append(boundaries, at)
		}
	}
	return boundaries
}

// frameEnds returns the ends of the complete frames, and whether a Close frame has a complete header.
func frameEnds(stream []byte) (ends []int, sawClose bool) {
	for at := 0; at+2 <= len(stream); {
		first, second := stream[at], stream[at+1]
		lengthBytes := map[byte]int{126: 2, 127: 8}[second&0x7f]
		payload := at + 2 + lengthBytes + 4*int(second>>7)
		if payload > len(stream) {
			break
		}
		length := uint64(second & 0x7f)
		if lengthBytes > 0 {
			length = binary.BigEndian.Uint64(append(make([]byte, 8-lengthBytes), stream[at+2:at+2+lengthBytes]...))
		}
		if sawClose = sawClose || first&0x0f == 8; length > uint64(len(stream)-payload) {
			break
		}
		at = payload + int(length)
		ends = append(ends, at)
	}
	return ends, sawClose
}

func FuzzFrameScanner(f *testing.F) {
	f.Add([]byte("\x89\x00\x01\x02hi\x80\x7e\x00\x03\x88\x88\x88\x81\x81maskx\x88\x02\x03\xe8"), uint64(1))
	f.Add([]byte("\x82\xff\x00\x00\x00\x00\x00\x00\x00\x03maskabc\x82\x7f\xff\xff\xff\xff\xff\xff\xff\xffx"), uint64(2))
	f.Fuzz(func(t *testing.T, stream []byte, seed uint64) {
		var s frameScanner
		want, wantClose := frameEnds(stream)
		if got := scanInPieces(t, &s, stream, seed); !slices.Equal(got, want) || s.sawCloseFrame != wantClose {
			t.Errorf("frames end at %v, Close %t; want %v, %t", got, s.sawCloseFrame, want, wantClose)
		}
	})
}

// messageEnds returns the ends of the complete gRPC messages.
func messageEnds(stream []byte) (ends []int) {
	for at := 0; at+prefixBytes <= len(stream); {
		if at += prefixBytes + int(binary.BigEndian.Uint32(stream[at+1:])); at <= len(stream) {
			ends = append(ends, at)
		}
	}
	return ends
}

func FuzzMessageScanner(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x00\x00\x01\x00\x00\x00\x02hi"), uint64(1), uint16(2))
	f.Add([]byte("\x00\x00\x00\x00\x03abc\x02\x00\x00\x00\x00\x00\xff\xff\xff\xffx"), uint64(2), uint16(2))
	f.Fuzz(func(t *testing.T, stream []byte, seed uint64, limit uint16) {
		ends := messageEnds(stream)
		if got := scanInPieces(t, new(messageScanner), stream, seed); !slices.Equal(got, ends) {
			t.Errorf("messages end at %v, want %v", got, ends)
		}
		valid := 0 // the end of the messages that an upload may have
		for _, end := range ends {
			if stream[valid] > 1 || end-valid-prefixBytes > int(limit) {
				break
			}
			valid = end
		}
		for _, body := range []io.Reader{bytes.NewReader(stream), iotest.OneByteReader(bytes.NewReader(stream))} {
			got, err := io.ReadAll(&Upload{Body: body, MaxBytes: int64(limit)})
			if _, refused := errors.AsType[*Status](err); refused != (valid < len(stream)) || (!refused && err != nil) {
				t.Errorf("an upload with %d valid bytes of %d gave %v, want a status only if some are invalid", valid, len(stream), err)
			}
			if passed := messageEnds(got); !bytes.HasPrefix(stream, got) || slices.Max(append(passed, 0)) != valid {
				t.Errorf("an upload passed on messages that end at %v, want exactly those up to %d", passed, valid)
			}
		}
	})
}

var eventLine = regexp.MustCompile(`([^\r\n]*)(\r\n|\r|\n)`)

// eventEnds returns the ends of the events, and of the lines between them. An end in CRLF is given as the
// offset after CR, where a client already acts on the line.
func eventEnds(stream []byte) (ends []int) {
	inEvent := false
	for _, at := range eventLine.FindAllSubmatchIndex(stream, -1) {
		line := strings.TrimPrefix(string(stream[at[2]:at[3]]), byteOrderMark)
		if !strings.HasPrefix(line, ":") {
			inEvent = line != ""
		}
		if !inEvent {
			ends = append(ends, at[3]+1)
		}
	}
	return ends
}

func FuzzEventScanner(f *testing.F) {
	f.Add([]byte(byteOrderMark+": ping\nid: 1\r\n: note\r\ndata: b\r\n\r\nretry: 5\rdata\r\rid: a\x00b\n\n"), uint64(1))
	f.Add([]byte("retry: 99999999999\nid: "+strings.Repeat("x", 2*lineBytesMax)), uint64(2))
	f.Fuzz(func(t *testing.T, stream []byte, seed uint64) {
		var s eventScanner
		got := scanInPieces(t, &s, stream, seed)
		for i, end := range got {
			if bytes.HasSuffix(stream[:end], []byte("\r\n")) {
				got[i]--
			}
		}
		if got, want := slices.Compact(got), eventEnds(stream); !slices.Equal(got, want) {
			t.Errorf("events end at %v, want %v", got, want)
		}
		if len(s.line) > lineBytesMax || s.retryDelay < 0 || strings.ContainsAny(s.id, "\x00\r\n") {
			t.Errorf("kept %d bytes, the delay %v and the ID %q; want a limited line, no negative delay and an ID of one line", len(s.line), s.retryDelay, s.id)
		}
	})
}
