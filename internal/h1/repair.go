package h1

import "bytes"

// LooseEnd finds the end of a head as SectionEnd does, where lines may end in LF alone
// (RFC 9112 2.2): its length with the empty line, or 0.
func LenientHeadEnd(b []byte) int {
	for from := 0; ; {
		n := bytes.IndexByte(b[from:], '\n')
		switch {
		case n < 0:
			return 0
		case from > 0 && (n == 0 || n == 1 && b[from] == '\r'):
			return from + n + 1
		}
		from += n + 1
	}
}

// MendHead returns the head of a response in the form that ReadResponse takes, without
// what old servers write and every client passes over: lines that end in LF alone, folded
// lines (RFC 9112 5.2) and spaces before a colon (5.1). In a line that says how the message
// is framed they stay, and so are refused: another reader might pass over the whole line.
func RepairHead(head []byte) []byte {
	repaired := make([]byte, 0, len(head)+32)
	last := -1 // where the last field line begins, if it may be folded
	for first := true; len(head) > 0; first = false {
		line, rest, _ := bytes.Cut(head, []byte{'\n'})
		head = rest
		line = bytes.TrimSuffix(line, []byte{'\r'})
		if last >= 0 && len(line) > 0 && isBlank(line[0]) {
			repaired = append(bytes.TrimRight(repaired[:len(repaired)-2], " \t"), ' ')
			repaired = append(append(repaired, bytes.Trim(line, " \t")...), "\r\n"...)
			continue
		}
		last = -1
		if name, value, found := bytes.Cut(line, []byte{':'}); found && !first && !isFramingField(name) {
			last = len(repaired)
			repaired = append(append(repaired, bytes.TrimRight(name, " ")...), ':')
			line = value
		}
		repaired = append(append(repaired, line...), "\r\n"...)
	}
	return repaired
}

// frames says whether a field of that name, with spaces around it or not, is about framing.
func isFramingField(name []byte) bool {
	name = bytes.TrimSpace(name)
	return equalFold(unsafeString(name), "content-length") || equalFold(unsafeString(name), "transfer-encoding")
}
