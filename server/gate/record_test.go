package gate

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"edgecdn/request/message"
	"edgecdn/server/accesslog"
)

// loggedText logs x once, and returns the file's text. Unless change is nil, logging x after it must allocate nothing.
func loggedText(t *testing.T, format string, x *Exchange, change func()) string {
	path := filepath.Join(t.TempDir(), "access.log")
	l, err := accesslog.Open(format, path, nil, new(accesslog.Stats), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	x.writeLog(l, 0)
	ctx, stop := context.WithCancel(t.Context())
	stop()
	l.Run(ctx)
	text, _ := os.ReadFile(path) // missing if the log is off
	if change == nil {
		return string(text)
	}
	change()
	if n := testing.AllocsPerRun(100, func() { x.writeLog(l, 0) }); n != 0 {
		t.Errorf("%s: %v allocations", format, n)
	}
	return string(text)
}

func TestOnlyTheJSONLogLooksUpTheCountry(t *testing.T) {
	for format, want := range map[string]int{"json": 1, "combined": 0, "off": 0} {
		var lookups, forFirstLine int
		hooks := Hooks{Node: "fra-1", LogCountry: func(netip.Addr) string { lookups++; return "DE" }}
		x := &Exchange{listener: &Listener{Gate: &Gate{hooks: hooks}}}
		line := loggedText(t, format, x, func() { forFirstLine = lookups })
		if forFirstLine != want || strings.Count(line, `"country":"DE","node":"fra-1"`) != want {
			t.Errorf("%s: %d lookups for %s", format, forFirstLine, line)
		}
	}
}

func TestLogHasNoPasswords(t *testing.T) {
	for _, format := range []string{"json", "combined"} {
		x := &Exchange{listener: &Listener{Gate: new(Gate)}}
		x.Request.Host, x.Request.Target = "user:secret@a.test", "http://user:secret@a.test/"
		x.Request.Fields = []message.Field{{Name: "referer", Value: "https://user:secret@b.test/@page"}}
		line := loggedText(t, format, x, func() { x.Request.Host, x.Request.Target = "a.test", "/logo@2x.png" }) // as in a hit
		if strings.Contains(line, "secret") || !strings.Contains(line, `"https://***@b.test/@page"`) {
			t.Errorf("%s: %s", format, line)
		}
	}
}
