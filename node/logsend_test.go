package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"edgecdn/admin/view"
	"edgecdn/config"
	"edgecdn/server/logsend"
)

func TestProblemsOfLogDeliveryShowTheAnswer(t *testing.T) {
	now := time.Now()
	ago := func(minutes time.Duration) time.Time { return now.Add(-minutes * time.Minute) }
	down := logsend.Trouble{LastError: "status 503"}
	refusing := logsend.Trouble{LastError: "status 400: no index", RefusingSince: now}
	var got []string
	for _, p := range logDeliveryProblems([]logsend.State{
		{Origin: "idle"},
		{Origin: "deploying", WaitingSince: ago(4), Trouble: down},
		{Origin: "down", WaitingSince: ago(5), Trouble: down},
		{Origin: "wrong", WaitingSince: now, Trouble: refusing},
		{Origin: "emptied", Trouble: refusing},
		{Origin: "strict", LastDropAt: ago(4), LastDropAnswer: "status 400: bad line"},
		{Origin: "recovered", LastDropAt: ago(5), LastDropAnswer: "status 400: bad line"},
	}, now) {
		if p.Level == view.Warning {
			got = append(got, p.What+" | "+p.Detail)
		}
	}
	want := []string{
		"access logs for down are late | status 503",
		"access logs for wrong are refused | status 400: no index",
		"access logs for strict are dropped: it answers 400 or 413 | " +
			"it takes other lines, but answers these with status 400: bad line",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the warnings %q, want %q", got, want)
	}
}

func TestDeadCollectorIsNoOutageOfAnOrigin(t *testing.T) {
	dead := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	t.Cleanup(dead.Close)
	text := fmt.Sprintf(`data: %q
admin: {listen: "off"}
server: {http: ["127.0.0.1:0"], access_log: {send: [{origin: logs}, {origin: web}]}}
origins: {logs: {url: %q}, web: {url: %[2]q}}
hosts: [{names: [a.test], origin: web}]`, t.TempDir(), dead.URL)
	cfg, err := config.Parse("edge.yaml", []byte(text), nil)
	if err != nil {
		t.Fatal(err)
	}
	n := startServing(t, cfg, "")
	for range consecutiveFailuresMax {
		for _, origin := range []string{"logs", "web"} {
			if _, err := n.origin.Post(t.Context(), origin, "/", nil, []byte("{}\n")); err == nil {
				t.Fatal("the collector has answered")
			}
		}
	}
	if all := fmt.Sprint(n.problems()); strings.Contains(all, "origin logs") || !strings.Contains(all, "origin web is down") {
		t.Errorf("got %s, want only the origin with visitors to be down", all)
	}
}
