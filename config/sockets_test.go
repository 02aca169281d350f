package config

import (
	"fmt"
	"strings"
	"testing"
)

func socketEndpoint(path string) string {
	return fmt.Sprintf("endpoints: [{address: %q}], ", "unix:"+path)
}

func TestSocketWarnings(t *testing.T) {
	cases := map[string]string{socketEndpoint("/run/app/app.sock"): ""}
	for _, dir := range []string{"/tmp", "/var/tmp", "/home", "/root", "/run/user"} {
		want := "endpoints[0].address: edge's systemd unit hides " + dir + ":"
		cases[socketEndpoint(dir+"/a/app.sock")] = want
		cases[socketEndpoint("//"+dir+"/app.sock")] = want
		cases[socketEndpoint(dir+"s/app.sock")] = ""
	}
	wantWarnings(t, minimalConfig, "url:", cases)
	listening := strings.Replace(minimalConfig, "http: [", `http: ["unix:/run/edge.sock", `, 1)
	wantWarnings(t, listening, "url:", map[string]string{
		socketEndpoint("/run/edge.sock"): "requests would loop",
		socketEndpoint("/run/Edge.sock"): "",
	})
}

func TestSocketAddresses(t *testing.T) {
	origin := func(keys string) string { return strings.Replace(minimalConfig, "url:", keys+"url:", 1) }
	stream := func(listen string) string {
		return minimalConfig + "streams: {s: {" + socketEndpoint("/run/a.sock") + "listen: [" + listen + "]}}\n"
	}
	longest := "/" + strings.Repeat("x", 106)
	for text, want := range map[string]string{
		origin(socketEndpoint(longest)):                                     "",
		origin(socketEndpoint("80")):                                        "",
		origin(`endpoints: [{address: "unix:/a"}, {address: "unix:/A"}], `): "",
		origin(`endpoints: [{address: "unix:/a"}, {address: "unix:/a"}], `): "duplicates endpoint 1",
		origin(`endpoints: [{address: "/run/a.sock"}], `):                   "needs unix: and an absolute path",

		origin(socketEndpoint(longest + "x")): "the path has 108 bytes: the limit for a Unix socket is 107",
		origin(socketEndpoint("app.sock")):    "needs unix: and an absolute path",
		origin(socketEndpoint("@app")):        "needs unix: and an absolute path",
		origin(socketEndpoint("/run/")):       "is not a valid path for a Unix socket",
		origin(socketEndpoint("/a\x00b")):     "is not a valid path for a Unix socket",

		origin(socketEndpoint("/a") + "health: {type: tcp, port: 81}, "): `health.port: cannot be combined with "unix:/a"`,

		stream(`":5"`):       "streams.s.endpoints[0].address: is a Unix socket",
		stream(`":5", ":6"`): "streams.s.endpoints[0].address: is a Unix socket",
	} {
		got := ""
		if _, err := Parse("edge.yaml", []byte(text), environment("")); err != nil {
			got = err.Error()
		}
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
