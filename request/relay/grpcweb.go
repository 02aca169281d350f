package relay

// grpcweb.go handles the differences between gRPC-Web and gRPC: content types, trailers in the body,
// and the base64 text encoding.

import (
	"bufio"
	"encoding/base64"
	"encoding/binary"
	"io"
)

const grpcType, webType, webTextType = "application/grpc", "application/grpc-web", "application/grpc-web-text"

// FromWebType converts a gRPC-Web content type to the gRPC one, and reports whether the body is in
// base64. It returns "" for other types.
func FromWebType(contentType string) (native string, text bool) {
	for _, web := range []string{webType, webTextType} {
		if hasType(contentType, web, "+; \t") {
			return grpcType + contentType[len(web):], web == webTextType
		}
	}
	return "", false
}

// ToWebType is the reverse of FromWebType.
func ToWebType(contentType string, text bool) string {
	switch {
	case !IsGRPCType(contentType):
		return ""
	case text:
		return webTextType + contentType[len(grpcType):]
	}
	return webType + contentType[len(grpcType):]
}

// TrailerFrame returns the last frame of a gRPC-Web response.
func TrailerFrame(trailers []struct{ Name, Value string }) []byte {
	frame := []byte{0x80, 0, 0, 0, 0}
	for _, f := range trailers {
		frame = append(frame, f.Name+":"+f.Value+"\r\n"...)
	}
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-prefixBytes))
	return frame
}

// NewTextReader decodes a grpc-web-text body. Unlike base64.NewDecoder, it accepts padding in the
// middle, which a sender writes whenever it flushes.
func NewTextReader(body io.Reader) io.Reader { return &textReader{in: bufio.NewReader(body)} }

type textReader struct {
	in      *bufio.Reader
	decoded []byte // the unread part of buffer
	buffer  [3]byte
}

func (r *textReader) Read(p []byte) (n int, err error) {
	const group = 4
	for n < len(p) {
		if len(r.decoded) == 0 {
			if n > 0 && r.in.Buffered() < group {
				break // return the decoded bytes instead of blocking
			}
			text, err := r.in.Peek(group)
			if err != nil && (err != io.EOF || len(text) == 0) {
				return n, err
			}
			size, err := base64.StdEncoding.Decode(r.buffer[:], text)
			if err != nil || size == 0 && len(text) == group {
				return n, &Status{Internal, "the request body is not valid base64"}
			}
			_, _ = r.in.Discard(len(text)) // cannot fail: already buffered
			r.decoded = r.buffer[:size]
		}
		copied := copy(p[n:], r.decoded)
		n, r.decoded = n+copied, r.decoded[copied:]
	}
	return n, nil
}
