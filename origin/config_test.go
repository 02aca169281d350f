package origin

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestConfigValidate(t *testing.T) {
	const missing = "url: is missing: set the scheme, host and port, such as http://127.0.0.1:9000"
	tests := []struct {
		name string
		cfg  Config
		want []string
	}{
		{"least", Config{URL: "http://127.0.0.1:9000"}, nil},
		{"all", Config{URL: "https://[::1]/base", Host: "www.example.com:81", ServerName: "a.example", CA: "ca.pem", Connections: 1, DialTimeout: time.Second}, nil},
		{"nothing", Config{}, []string{missing}},
		{"scheme", Config{URL: "ftp://x"}, []string{`url: "ftp://x" must start with http:// or https://`}},
		{"no scheme", Config{URL: "localhost:9000"}, []string{`url: "localhost:9000" must start with http:// or https://`}},
		{"socket", Config{URL: "unix:/run/a.sock"}, []string{socketInURL}},
		{"socket as in nginx", Config{URL: "http://unix:/run/a.sock:/"}, []string{socketInURL}},
		{"host named unix", Config{URL: "http://unix:80/"}, nil},
		{"no host", Config{URL: "http:///x"}, []string{`url: "http:///x" has no host`}},
		{"port", Config{URL: "http://x:0"}, []string{`url: "0" is not a valid port: use 1 to 65535`}},
		{"secret", Config{URL: "http://u:p@x"}, []string{"url: contains a user name or password: set the Authorization header in the host's request.set instead"}},
		{"query", Config{URL: "http://x?y"}, []string{`url: "http://x?y" has a query or fragment: remove it`}},
		{"TLS without TLS", Config{URL: "http://x", ServerName: "x", Insecure: true}, []string{
			"server_name: requires TLS, but url starts with http: remove this key, or use https",
			"insecure: requires TLS, but url starts with http: remove this key, or use https",
		}},
		{"insecure", Config{URL: "https://x", CA: "x", Insecure: true}, []string{"insecure: disables certificate verification, so ca has no effect: remove one"}},
		{"placeholder", Config{URL: "https://x", ServerName: "$host"}, []string{`server_name: "$host" is not valid: use a fixed name, or exactly "{host}"`}},
		{"names", Config{URL: "https://x", Host: "http://x", ServerName: "x:1"}, []string{
			`host: "http://x" is not a valid host: use a name with an optional port`,
			`server_name: "x:1" is not a valid TLS server name: omit the scheme and port`,
		}},
		{"bounds", Config{URL: "http://x", Connections: -1, DialTimeout: time.Nanosecond, IdleTimeout: 25 * time.Hour}, []string{
			"connections: -1 is out of range: use 1 to 65536",
			"dial_timeout: 1ns is out of range: use 1ms to 24h",
			"idle_timeout: 25h0m0s is out of range: use 1ms to 24h",
		}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			var got []string
			test.cfg.Validate(func(path, problem string) { got = append(got, path+": "+problem) })
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
	(Config{URL: "http://x"}).WithDefaults().Validate(func(path, problem string) { t.Errorf("defaults: %s: %s", path, problem) })
}

const socketInURL = `url: a Unix socket belongs in endpoints: ` +
	`write {url: "http://app", endpoints: [{address: "unix:/run/app/app.sock"}]}`
