package script

// text.go generates pages that compress about as well as real ones.

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"

	"edgecdn/internal/unit"
)

const textBytesMax = 1 << 20

// newText returns textBytesMax of HTML, the same in each run. Its words follow Zipf's law.
func newText() []byte {
	random := rand.New(rand.NewPCG(1, 2))
	syllables := strings.Fields("a an ar at be ca co de di el en er es fo ge in is la le li ma mo ne no on or pe ra re " +
		"ri sa se si st ta te th ti to un ve")
	words := make([]string, 3000)
	for i := range words {
		for range 1 + random.IntN(4) {
			words[i] += syllables[random.IntN(len(syllables))]
		}
	}
	ranks := rand.NewZipf(random, 1.1, 2, uint64(len(words)-1))
	word := func() string { return words[ranks.Uint64()] }
	var text bytes.Buffer
	for text.Len() < textBytesMax {
		fmt.Fprintf(&text, `<li class="item item-%s"><a href="https://old.example.com/%s/%d">%s</a><p>`,
			word(), word(), random.IntN(10_000), word())
		for range 5 + random.IntN(40) {
			text.WriteString(word() + " ")
		}
		text.WriteString("</p></li>\n")
	}
	return text.Bytes()[:textBytesMax]
}

// text serves /text/{size}.html, a generated page of that size. With the parameter "private", it is not cacheable.
func (s *Script) text(w http.ResponseWriter, r *http.Request, path string) {
	name, ok := strings.CutSuffix(strings.TrimPrefix(path, "/text/"), ".html")
	var size unit.Bytes
	if err := size.UnmarshalText([]byte(name)); !ok || err != nil || size < 0 || size > textBytesMax {
		http.Error(w, "write /text/SIZE.html, such as /text/100kB.html, at most 1MiB", http.StatusNotFound)
		return
	}
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Cache-Control", "public, max-age=3600")
	if r.URL.Query().Has("private") {
		h.Set("Cache-Control", "private")
	}
	h.Set("ETag", `"text-`+name+`"`)
	http.ServeContent(w, r, "", lastModified, bytes.NewReader(s.sampleText()[:size]))
}
