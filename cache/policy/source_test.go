package policy_test

import (
	"bytes"
	"testing"

	"edgecdn/cache/policy"
	"edgecdn/request/message"
)

func sourceLine(f message.Field) string { return "|" + f.Name + ": " + f.Value }

func TestSourceIsStoredAsSurrogateControl(t *testing.T) {
	encoded := stored("cc: max-age=60" + sourceLine(message.NewSource("/index.html"))).Encode()
	if want := "\x11surrogate-control\x1d" + `edge-source="L2luZGV4Lmh0bWw"`; !bytes.Contains(encoded, []byte(want)) {
		t.Errorf("stored %q, want it to contain %q", encoded, want)
	}
	p, err := policy.Decode(encoded)
	if err != nil {
		t.Fatal(err)
	}
	path, _ := message.Source(p.Fields())
	check(t, path, "/index.html", "the decoded source")
}

// Release 0.13 reads a source as Surrogate-Control, and a client chooses the path that a try list extends.
func TestWrappedSourceIsNoDirective(t *testing.T) {
	for _, path := range []string{"/private", "/no-store.html", "/a,max-age=999,b", `/a",no-cache,"`} {
		text := "cc: max-age=60" + sourceLine(message.WrapSource(message.NewSource(path)))
		storable, _ := policy.Storable(request(plain, ""), received(plain, 200, text), -1)
		check(t, storable, true, "%s is storable", path)
		check(t, stored(text).TTL(after(0)), 60, "the TTL of %s", path)
	}
}

func TestNotModifiedKeepsSourceAndSurrogateControlApart(t *testing.T) {
	source := sourceLine(message.NewSource("/index.html"))
	old := stored("surrogate-control: max-age=60" + source)
	for update, ttl := range map[string]int64{source: 60, "surrogate-control: max-age=30": 30} {
		p := old.Updated(request(plain, ""), *received(plain, 304, update), nil)
		path, _ := message.Source(p.Fields())
		check(t, path, "/index.html", "the source after %s", update)
		check(t, p.TTL(after(0)), ttl, "the TTL after %s", update)
	}
}
