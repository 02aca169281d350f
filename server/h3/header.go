package h3

// header.go decodes field sections into a gate.Header, which validates them. A malformed section is a
// stream error (RFC 9114 4.1.2).

import (
	"edgecdn/request/message"
	"edgecdn/server/gate"
)

// readSection adds the fields of an encoded section to h, up to its limits. Strings
// point into block and into text, which is returned for reuse.
func readSection(block, text []byte, h *gate.Header) ([]byte, error) {
	s := sectionDecoder{unread: block, decodedStrings: text[:0]}
	if err := s.readPrefix(); err != nil {
		return s.decodedStrings, newConnectionError(codeDecompressionFailed, "invalid QPACK field section prefix")
	}
	for len(s.unread) > 0 && !h.TooLong {
		name, value, err := s.next()
		if err != nil {
			return s.decodedStrings, newConnectionError(codeDecompressionFailed, "cannot decode the QPACK field section")
		}
		h.Add(name, value, false)
	}
	return s.decodedStrings, nil
}

// readTrailers decodes and validates a request's trailer section. The result does not point into block.
func readTrailers(block []byte, limits *gate.Limits) ([]message.Field, error) {
	var h gate.Header
	h.Reset(true, limits)
	switch _, err := readSection(block, nil, &h); {
	case err != nil:
		return nil, err
	case h.TooLong:
		return nil, &streamError{codeExcessiveLoad, "the trailers are too long"}
	case h.MalformedReason != "":
		return nil, malformedRequestError(h.MalformedReason)
	}
	return h.Trailers(), nil
}
