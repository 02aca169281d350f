// Package h1 parses HTTP/1.1 requests and responses (RFC 9112): start lines, headers, framing
// and chunks. The parser does no I/O and allocates only for errors. Results point into the input, and
// header names are lower-cased in place. The package also has the socket calls that the server and
// the origin client share.
//
// It is strict: input that two recipients could interpret differently is a Fault, so nothing
// ambiguous is forwarded or cached. server/h1/strict.md lists the cases.
package h1

import (
	"encoding/binary"
	"net/http"
)

// Fault identifies why a message is invalid. Zero means that it is valid.
type Fault uint8

// The faults that the parser detects.
const (
	FaultStartLine Fault = iota + 1
	FaultMethod
	FaultTarget
	FaultVersion
	FaultUnsupportedVersion
	FaultStatus
	FaultBareLF
	FaultBareCR
	FaultLineFolding
	FaultHeaderColon
	FaultName
	FaultValue
	FaultTooManyFields
	FaultLength
	FaultDuplicateLength
	FaultCoding
	FaultCodingUnknown
	FaultCodingAndLength
	FaultCodingVersion
	FaultHost
	FaultChunk
	FaultChunkExtension
	FaultTrailer

	faultCount
)

// faultTexts holds the error message of each Fault.
var faultTexts = [faultCount]string{
	"",
	"the start line must have three parts separated by single spaces",
	"the method is not a token",
	"the request target is empty or has invalid characters",
	"the HTTP version is malformed",
	"the version is not HTTP/1.0 or HTTP/1.1",
	"the status is not three digits from 100 to 599",
	"a line ends in LF without CR",
	"a CR is not followed by LF",
	"a header line begins with whitespace",
	"a header line has no colon, or whitespace before the colon",
	"a header name is empty or not a token",
	"a header value has control characters",
	"too many header lines",
	"Content-Length is not a single decimal number",
	"Content-Length is given more than once",
	"Transfer-Encoding must be exactly chunked",
	"Transfer-Encoding has an unknown coding",
	"both Transfer-Encoding and Content-Length are present",
	"Transfer-Encoding is not allowed in HTTP/1.0",
	"Host is missing or given more than once",
	"a chunk's size is missing or does not match its data",
	"a chunk has an extension that is malformed or too long",
	"the trailer section is too long",
}

// Error implements error.
func (f Fault) Error() string { return faultTexts[f] }

// Status returns the status code with which a server rejects a request that has this fault.
func (f Fault) Status() int {
	switch f {
	case FaultUnsupportedVersion:
		return http.StatusHTTPVersionNotSupported
	case FaultCodingUnknown:
		return http.StatusNotImplemented // RFC 9112 6.1
	case FaultTooManyFields, FaultTrailer:
		return http.StatusRequestHeaderFieldsTooLarge
	}
	return http.StatusBadRequest
}

// lowerNames maps token characters (RFC 9110 5.6.2) to lower case, and all other bytes to 0.
var lowerNames = lowerTable()

func lowerTable() (table [256]byte) {
	for _, c := range []byte("!#$%&'*+-.^_`|~0123456789abcdefghijklmnopqrstuvwxyz") {
		table[c] = c
	}
	for c := byte('A'); c <= 'Z'; c++ {
		table[c] = c + 'a' - 'A'
	}
	return table
}

// isToken reports whether s is a token (RFC 9110 5.6.2).
func isToken(s string) bool {
	for i := range len(s) {
		if lowerNames[s[i]] == 0 {
			return false
		}
	}
	return s != ""
}

// valueEnd returns the index of the first control character other than tab at or after i, or len(b). A
// field value must not contain one (RFC 9110 5.5). Non-ASCII bytes are allowed.
func valueEnd(b []byte, i int) int {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	for ; i+8 <= len(b); i += 8 {
		v := binary.LittleEndian.Uint64(b[i:])
		del := v ^ 0x7f*ones
		if ((v-0x20*ones)&^v|(del-ones)&^del)&highs != 0 {
			break
		}
	}
	for ; i < len(b); i++ {
		if c := b[i]; c < ' ' && c != '\t' || c == 0x7f {
			return i
		}
	}
	return i
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' }

// trim removes leading and trailing spaces and tabs (RFC 9110 5.6.3).
func trim(s string) string {
	for s != "" && isBlank(s[0]) {
		s = s[1:]
	}
	for s != "" && isBlank(s[len(s)-1]) {
		s = s[:len(s)-1]
	}
	return s
}
