package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"edgecdn/purge"
)

// FuzzDecodePurge checks that an accepted purge has one kind, is within the limits, is canonical and
// survives a round trip. Any other input must fail with errSyntax or FieldErrors.
func FuzzDecodePurge(f *testing.F) {
	for _, seed := range []string{
		`{"urls":["https://www.example.com/a%2Fb?x","http://[::1]:8080"],"mode":"soft"}`,
		`{"prefixes":["www.example.com/static/"],"dry_run":true}`,
		`{"hosts":["a.example:8443","[::1]"],"reason":"x"}`,
		`{"groups":{"host":"a.example","names":["one","two"]}}`,
		`{"all":true}`, `{"all":true,"all":true}`, `{"urls":null}`, `{"groups":{}}`, `{"urls":[{}]}`, `[]`, `{"urls":["\ud800"]}`, `{"a":[[[[]]]]}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		p, err := decodePurge(raw, strings.Clone)
		if err != nil {
			var fields FieldErrors
			if !errors.As(err, &fields) && !errors.Is(err, errSyntax) {
				t.Fatalf("%T: %v", err, err)
			}
			if len(fields) > fieldErrorsMax+1 {
				t.Fatalf("%d errors", len(fields))
			}
			for _, e := range fields {
				if e.Detail == "" || len(e.Field)+len(e.Detail) > 500 {
					t.Fatalf("error %+v", e)
				}
			}
			return
		}
		raw = bytes.TrimPrefix(raw, []byte("\ufeff"))
		if !json.Valid(raw) {
			t.Fatal("let in what is not JSON")
		}
		if err := contract.validate("/components/schemas/Purge", raw); err != nil {
			t.Fatalf("let in what the document refuses: %v", err)
		}
		if (len(p.Targets) == 0) != (p.Kind == purge.All) || len(p.Targets) > purge.URLsMax {
			t.Fatalf("made %+v", p.Request)
		}
		sorted := slices.Sorted(slices.Values(targetNames(p.Request)))
		if len(slices.Compact(sorted)) != len(p.Targets) {
			t.Fatalf("a target twice in %q", p.Targets)
		}
		again, err := decodePurge(encodePurge(t, p), strings.Clone)
		if err != nil || !slices.Equal(again.Targets, p.Targets) {
			t.Fatalf("again: %v\n%+v\n%+v", err, p, again)
		}
		for _, target := range p.Targets {
			if host := target.Host; host != strings.ToLower(host) || strings.ContainsAny(host, "/?#@ \\,") || host == "" {
				t.Fatalf("host %q", host)
			}
		}
	})
}

// encodePurge encodes p as a request body.
func encodePurge(t *testing.T, p *purgeBody) []byte {
	mode := "hard"
	if p.Soft {
		mode = "soft"
	}
	fields := map[string]any{"mode": mode, "reason": p.Reason, "dry_run": p.dryRun}
	switch p.Kind {
	case purge.URL:
		fields["urls"] = targetNames(p.Request)
	case purge.Prefix:
		fields["prefixes"] = targetNames(p.Request)
	case purge.Host:
		fields["hosts"] = targetNames(p.Request)
	case purge.Group:
		fields["groups"] = map[string]any{"host": p.Targets[0].Host, "names": targetNames(p.Request)}
	case purge.All:
		fields["all"] = true
	}
	b, err := json.Marshal(fields)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func BenchmarkDecodePurge(b *testing.B) {
	urls := make([]string, purge.URLsMax)
	for i := range urls {
		urls[i] = "https://www.example.com/some/path/to/an/asset-" + strings.Repeat("x", i%50) + ".jpg"
	}
	raw, err := json.Marshal(map[string]any{"urls": urls})
	if err != nil {
		b.Fatal(err)
	}
	b.SetBytes(int64(len(raw)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := decodePurge(raw, strings.Clone); err != nil {
			b.Fatal(err)
		}
	}
}
