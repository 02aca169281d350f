package node

import (
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"edgecdn/admin/view"
	"edgecdn/config"
	"edgecdn/node/explain"
	"edgecdn/origin"
)

func mustOffline(t *testing.T, file string) (*config.Config, *explain.Offline) {
	t.Helper()
	cfg, err := config.LoadWithoutSecrets(file)
	if err != nil {
		t.Fatal(err)
	}
	o, err := explain.NewOffline(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return cfg, o
}

// TestExamplesMatchRecordedResponses shows that a running node gives these responses.
func TestFileIsExplainedLikeTheRecordedResponses(t *testing.T) {
	recordings, _ := filepath.Glob("testdata/recorded/*.txt")
	compared := 0
	for _, recording := range recordings {
		example := "../deploy/examples/" + strings.TrimSuffix(filepath.Base(recording), ".txt") + ".yaml"
		cfg, o := mustOffline(t, example)
		_, lines := readRecording(t, recording)
		for _, line := range lines {
			request, response, _ := strings.Cut(line, " > ")
			parts := strings.Split(request, " | ")
			method, target, _ := strings.Cut(parts[0], " ")
			q := view.ExplainQuery{URL: "http://www.example.com" + target, Method: method, Headers: parts[1:]}
			q.Client = "127.0.0.1"
			e, err := o.Explain(q)
			if err != nil {
				t.Fatal(line, err)
			}
			if problem := differenceFromRecording(e, cfg.Origins[e.Origin], method, strings.Split(response, " | ")); problem != "" {
				t.Errorf("%s: %s\n  %s", example, line, problem)
			}
			compared++
		}
	}
	if compared < 100 {
		t.Errorf("only %d requests were compared", compared)
	}
}

func differenceFromRecording(e view.NodeExplanation, asked origin.Config, method string, recorded []string) string {
	if e.Status != 0 && strconv.Itoa(e.Status) != recorded[0] {
		return "edge would respond itself: " + e.Action
	}
	sent := e.Target
	if asked.S3 != nil {
		sent = "/" + path.Base(asked.URL) + strings.ReplaceAll(sent, "+", "%2B")
	}
	triesOthers := asked.Directory != "" || asked.Try != nil
	for _, part := range recorded[1:] {
		target, sawRequest := strings.CutPrefix(part, "saw "+method+" ")
		location, hasLocation := strings.CutPrefix(part, "Location: ")
		switch {
		case sawRequest && target != sent && !triesOthers:
			return "the origin would be asked for " + e.Target
		case hasLocation && e.Status != 0 && location != e.Location:
			return "the location would be " + e.Location
		case part == "X-Cache: HIT" && e.Bypass:
			return "the request would bypass the cache"
		}
	}
	return ""
}

func TestExamplesMeetTheirExpectations(t *testing.T) {
	examples, _ := filepath.Glob("../deploy/examples/*.yaml")
	if len(examples) == 0 {
		t.Fatal("no example was found")
	}
	for _, example := range examples {
		cases, err := config.ReadExpectations("../deploy/examples/tests/" + filepath.Base(example))
		if err != nil {
			t.Fatal(err)
		}
		_, o := mustOffline(t, example)
		for _, want := range cases {
			if failures, err := o.Check(want); err != nil || failures != nil {
				t.Error(failures, err)
			}
		}
	}
}
