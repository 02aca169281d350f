package textfile

import "testing"

func TestUTF8Detector(t *testing.T) {
	for text, want := range map[string]bool{
		"": true, "plain": true, "Größe 日本 😀": true, "\ufeffGröße": true, "\x1b[31mGröße": true,
		"Gr\xf6\xdfe": false, "\xff\xfeG\x00r\x00": false, "G\x00r\x00": false, "\x1b$BF|K\\\x1b(B": false,
		"cut \xf0\x9f\x98": false, "\xe6": false, "a\x80": false,
	} {
		for size := 1; size <= len(text)+1; size++ { // in pieces of any size
			var c UTF8Detector
			for rest := text; rest != ""; {
				n := min(size, len(rest))
				_, _ = c.Write([]byte(rest[:n]))
				rest = rest[n:]
			}
			if got := c.UTF8(); got != want {
				t.Errorf("%q in pieces of %d: %v", text, size, got)
			}
		}
		if IsUTF8([]byte(text)) != want {
			t.Errorf("%q as a whole is not %v", text, want)
		}
	}
}
