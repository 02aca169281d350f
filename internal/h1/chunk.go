package h1

const (
	// chunkDigitsMax limits the digits of a chunk size, including leading zeros.
	chunkDigitsMax = 15
	// extensionBytesMax limits the total size of a message's chunk extensions, which are ignored (RFC
	// 9112 7.1.1).
	extensionBytesMax = 4 << 10
)

// ChunkDecoder is an incremental decoder for the chunked coding (RFC 9112 7.1). The zero value is at
// the start of a body.
//
// If Remaining is positive, that many bytes of data come next: the caller consumes them and calls
// Advance. Otherwise it passes the input to ConsumeFraming. Once SawLastChunk is true, the trailer
// section follows.
type ChunkDecoder struct {
	// AllowSizePadding allows whitespace between a chunk size and the end of its line, as old servers
	// send.
	AllowSizePadding bool

	remaining      int64
	state          chunkState
	digits         int
	extensionBytes int
}

type chunkState uint8

const (
	chunkSize       chunkState = iota // hexadecimal digits
	chunkWhitespace                   // whitespace before a semicolon
	chunkName
	chunkAfterName // whitespace after a name
	chunkValue     // before a value
	chunkToken
	chunkQuoted
	chunkEscape
	chunkAfterQuoted
	chunkLF // the LF that ends the size line
	chunkData
	chunkDataCR
	chunkDataLF
	chunkNameStart // before an extension's name
	chunkLast
)

// Remaining returns the number of data bytes left in the current chunk, or 0 if framing comes next.
func (c *ChunkDecoder) Remaining() int64 {
	if c.state == chunkData {
		return c.remaining
	}
	return 0
}

// Advance records that the caller has consumed n bytes of data. n must not exceed Remaining.
func (c *ChunkDecoder) Advance(n int) {
	if c.remaining -= int64(n); c.remaining == 0 {
		c.state = chunkDataCR
	}
}

// SawLastChunk reports whether the last chunk has been read: the trailer section is next.
func (c *ChunkDecoder) SawLastChunk() bool { return c.state == chunkLast }

// ConsumeFraming consumes framing bytes from b and returns their number. It stops at chunk data, after
// the last chunk, or at the end of b.
func (c *ChunkDecoder) ConsumeFraming(b []byte) (n int, fault Fault) {
	for n < len(b) && c.state != chunkData && c.state != chunkLast {
		if fault := c.step(b[n]); fault != 0 {
			return n, fault
		}
		n++
	}
	return n, 0
}

func (c *ChunkDecoder) step(b byte) Fault {
	switch c.state {
	case chunkSize:
		return c.parseSizeByte(b)
	case chunkLF:
		if b != '\n' {
			return FaultBareCR
		}
		c.digits = 0
		c.state = chunkData
		if c.remaining == 0 {
			c.state = chunkLast
		}
	case chunkDataCR:
		if b != '\r' {
			return FaultChunk
		}
		c.state = chunkDataLF
	case chunkDataLF:
		if b != '\n' {
			return FaultChunk
		}
		c.state = chunkSize
	default:
		return c.parseExtensionByte(b)
	}
	return 0
}

func (c *ChunkDecoder) parseSizeByte(b byte) Fault {
	digit := int64(-1)
	switch {
	case '0' <= b && b <= '9':
		digit = int64(b - '0')
	case 'a' <= b && b <= 'f':
		digit = int64(b-'a') + 10
	case 'A' <= b && b <= 'F':
		digit = int64(b-'A') + 10
	}
	switch {
	case digit >= 0:
		if c.digits++; c.digits > chunkDigitsMax {
			return FaultChunk
		}
		c.remaining = c.remaining<<4 | digit
	case c.digits == 0:
		return FaultChunk
	case b == '\r':
		c.state = chunkLF
	case isBlank(b), b == ';':
		return c.parseExtensionByte(b)
	case b == '\n':
		return FaultBareLF
	default:
		return FaultChunk
	}
	return 0
}

// parseExtensionByte consumes one byte of *( BWS ";" BWS name [ BWS "=" BWS value ] ).
func (c *ChunkDecoder) parseExtensionByte(b byte) Fault {
	if c.extensionBytes++; c.extensionBytes > extensionBytesMax {
		return FaultChunkExtension
	}
	next, ok := c.state, true
	blank, token := isBlank(b), lowerNames[b] != 0
	switch c.state {
	case chunkSize, chunkWhitespace:
		next, ok = delimiterState(b, blank, chunkWhitespace)
		ok = ok && (next != chunkLF || c.AllowSizePadding)
	case chunkNameStart:
		if !blank {
			next, ok = chunkName, token
		}
	case chunkName, chunkAfterName:
		switch {
		case token && c.state == chunkName:
		case b == '=':
			next = chunkValue
		default:
			next, ok = delimiterState(b, blank, chunkAfterName)
			ok = ok && !(next == chunkLF && c.state == chunkAfterName)
		}
	case chunkValue:
		switch {
		case blank:
		case b == '"':
			next = chunkQuoted
		default:
			next, ok = chunkToken, token
		}
	case chunkToken, chunkAfterQuoted:
		if !token || c.state == chunkAfterQuoted {
			next, ok = delimiterState(b, blank, chunkWhitespace)
		}
	case chunkQuoted:
		switch b {
		case '"':
			next = chunkAfterQuoted
		case '\\':
			next = chunkEscape
		default:
			ok = b >= ' ' && b != 0x7f || b == '\t'
		}
	case chunkEscape:
		next, ok = chunkQuoted, b >= ' ' && b != 0x7f || b == '\t'
	}
	if !ok {
		return FaultChunkExtension
	}
	c.state = next
	return 0
}

// delimiterState returns the next state for a byte that follows a size, name or value, and whether that
// byte is allowed. For whitespace it returns after.
func delimiterState(b byte, blank bool, after chunkState) (chunkState, bool) {
	switch {
	case blank:
		return after, true
	case b == ';':
		return chunkNameStart, true
	}
	return chunkLF, b == '\r'
}

// AllowedInTrailer reports whether a field is allowed in a trailer section. Fields that control
// framing, routing, authentication or processing are not (RFC 9110 6.5.1).
func AllowedInTrailer(name string) bool {
	switch name {
	case "transfer-encoding", "content-length", "host", "trailer", "connection", "keep-alive", "proxy-connection",
		"te", "upgrade", "expect", "max-forwards", "cache-control", "pragma", "vary", "age", "expires", "date", "location", "retry-after",
		"if-match", "if-none-match", "if-modified-since", "if-unmodified-since", "if-range", "range",
		"authorization", "proxy-authorization", "proxy-authenticate", "www-authenticate", "cookie", "set-cookie",
		"content-encoding", "content-type", "content-range":
		return false
	}
	return true
}
