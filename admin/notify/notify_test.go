package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/admin/view"
	"edgecdn/cluster"
)

// story is a Notifier with a scripted cluster and webhook.
type story struct {
	*Notifier
	t    *testing.T
	stop func()

	mu       sync.Mutex
	survey   view.Survey
	defers   bool // another node is the sender
	status   int
	requests []time.Time
	received []message
}

func (s *story) IsNotifier(context.Context) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.defers
}

func (s *story) Survey(context.Context) view.Survey {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.survey
}

func (s *story) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.ContentLength >= 32<<10 {
		s.t.Errorf("got a request of %d bytes, want less than 32 KiB", r.ContentLength)
	}
	var m message
	err := json.NewDecoder(r.Body).Decode(&m)
	if s.requests = append(s.requests, time.Now()); s.status == 200 {
		s.received = append(s.received, m)
	}
	return &http.Response{StatusCode: s.status, Body: http.NoBody}, err
}

func urlFile(t *testing.T, text string) Config {
	file := filepath.Join(t.TempDir(), "notify.url")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return Config{URLFile: file}
}

// tell runs a script, which holds the story's lock except while time passes.
func tell(t *testing.T, script func(*story)) {
	synctest.Test(t, func(t *testing.T) {
		s := &story{t: t, status: 200}
		facts, _ := cluster.OpenLocalFacts("a", "")
		s.start(facts)
		<-time.After(time.Second) // so that no step coincides with a survey
		s.mu.Lock()
		defer s.mu.Unlock()
		script(s)
	})
}

func (s *story) start(facts *cluster.Facts) {
	s.Notifier = New("a", s, facts, slog.New(slog.DiscardHandler))
	s.transport = s
	s.Apply(urlFile(s.t, "http://127.0.0.1/hook"))
	ctx, cancel := context.WithCancel(s.t.Context())
	s.stop = cancel
	go s.Run(ctx)
}

// during lets time pass while the cluster has these problems.
func (s *story) during(d time.Duration, problems ...view.Problem) {
	s.survey.Problems = problems
	s.mu.Unlock()
	defer s.mu.Lock()
	<-time.After(d)
	synctest.Wait()
}

// want checks the messages since the last call.
func (s *story) want(want ...string) {
	s.t.Helper()
	var got []string
	for _, m := range s.received {
		var changes []string
		for _, c := range m.Changes {
			changes = append(changes, c.What+" "+c.State)
		}
		got = append(got, strings.Join(changes, ", "))
	}
	if s.received = nil; !slices.Equal(got, want) {
		s.t.Errorf("got messages %q, want %q", got, want)
	}
}

func warning(what string, nodes ...string) view.Problem {
	return view.Problem{Level: view.Warning, What: what, Nodes: nodes}
}

// about returns a warning with a code and a subject.
func about(code, subject string) view.Problem {
	kind := view.ProblemType{Code: code, Level: view.Warning, Title: code + " NAME"}
	return kind.Problem("", time.Time{}, subject)
}

var drift = view.HostsDiffer.Problem("", time.Time{})

var outage = view.Problem{Level: view.Critical, What: "outage"}

func TestOneFaultIsOneMessageAndOneOnRecovery(t *testing.T) {
	tell(t, func(s *story) {
		s.during(20*time.Second, outage)
		s.during(40*time.Second, warning("errors"), outage)
		s.want()
		s.during(10*time.Second, warning("errors"), outage)
		s.want("outage began, errors began")
		s.during(time.Hour, warning("errors"), outage)
		s.during(50*time.Second, warning("errors"))
		s.during(time.Hour)
		s.want("outage ended, errors ended")
		s.during(2*time.Minute, outage)
		s.want("outage began")
	})
}

func TestRestartRepeatsNothing(t *testing.T) {
	tell(t, func(s *story) {
		s.during(factTTL+time.Hour, outage, warning("renewal"))
		s.want("outage began, renewal began")
		s.stop()
		s.start(s.facts)
		s.during(30 * time.Second) // the new process has yet to notice
		s.during(time.Hour, warning("renewal"))
		s.want("outage ended")
	})
}

func TestRollingChangeSendsNothing(t *testing.T) {
	tell(t, func(s *story) {
		for i := range 10 {
			s.during(50*time.Second, warning("fenced", fmt.Sprint(i)), drift)
		}
		s.during(time.Hour)
		s.want()
		s.during(16*time.Minute, drift)
		s.want(drift.What + " began")
	})
}

func TestFlappingProblemIsReportedOnce(t *testing.T) {
	tell(t, func(s *story) {
		for range 20 {
			s.during(20*time.Second, outage)
			s.during(20 * time.Second)
		}
		s.want("outage began")
	})
}

func TestShortOutagesAddUpAndEndSlowly(t *testing.T) {
	tell(t, func(s *story) {
		for range 20 {
			s.during(40*time.Second, outage)
			s.during(2 * time.Minute)
		}
		s.want("outage began")
		s.during(4 * time.Minute)
		s.want("outage ended")

		s.during(40*time.Second, outage)
		s.during(2 * time.Minute)
		s.during(time.Hour, outage)
		s.during(70 * time.Second)
		s.want("outage began", "outage ended")
	})
}

func TestFadingTimeDoesNotCount(t *testing.T) {
	fading := outage
	fading.Fading = true
	tell(t, func(s *story) {
		for range 2 { // restarts of the origin
			s.during(20*time.Second, outage)
			s.during(50*time.Second, fading)
			s.during(time.Minute)
		}
		s.during(time.Hour)
		s.want()

		for range 6 { // a broken site with a visitor every two minutes
			s.during(10*time.Second, outage)
			s.during(50*time.Second, fading)
			s.during(time.Minute)
		}
		s.want("outage began")
	})
}

func TestRareShortOutagesSendNothing(t *testing.T) {
	tell(t, func(s *story) {
		for range 20 {
			s.during(50*time.Second, outage)
			s.during(6 * time.Minute)
		}
		s.want()
	})
}

func TestSenderThatKeepsCrashing(t *testing.T) {
	tell(t, func(s *story) {
		if !s.IsStarting() || !s.Works() {
			s.t.Error("want a new process to have a working webhook, and others not to rely on it")
		}
		turns := func(n int, away time.Duration) {
			for range n {
				s.defers = false
				s.during(50*time.Second, outage)
				s.defers = true
				s.during(away, outage)
			}
		}
		turns(3, time.Hour)
		s.want()
		turns(3, 50*time.Second)
		s.want("outage began")
		if s.IsStarting() {
			s.t.Error("want others to rely on an old process")
		}
	})
}

func TestOldSightingDoesNotEndAProblem(t *testing.T) {
	tell(t, func(s *story) {
		s.during(20*time.Second, outage)
		s.defers = true
		other := tracker{facts: s.facts, stats: &s.stats, problems: map[string]*problem{}}
		other.update(s.survey, time.Minute)
		s.during(time.Minute, outage)
		if err := other.recordSent(other.update(s.survey, time.Minute)); err != nil {
			t.Fatal(err)
		}
		s.during(time.Hour, outage)
		s.defers = false
		s.during(20 * time.Second) // the other node restarts, and has yet to notice the outage again
		s.during(10*time.Minute, outage)
		s.want()
		s.during(70 * time.Second)
		s.want("outage ended")
	})
}

func TestNoKindDisplacesAnother(t *testing.T) {
	tell(t, func(s *story) {
		more := view.Problem{Code: "origin", What: "more", Kind: "origin NAME", Omitted: 1}
		for i := range 300 {
			s.during(70*time.Second, about("origin", fmt.Sprint(i)), more)
		}
		s.received = nil
		s.during(2*time.Minute, more, outage, about("disk", "a"))
		s.want("outage began, disk a began")
	})
}

func TestSilenceResolvesNothing(t *testing.T) {
	tell(t, func(s *story) {
		s.during(2*time.Minute, warning("disk", "b"))
		s.survey.Unheard = []string{"b"}
		s.during(time.Hour)
		s.want("disk began")
		s.survey.Unheard = nil
		s.during(2 * time.Minute)
		s.want("disk ended")
	})
}

func TestOmissionResolvesNothing(t *testing.T) {
	tell(t, func(s *story) {
		s.during(2*time.Minute, about("origin", "z"), outage)
		s.during(time.Hour, view.Problem{Code: "origin", What: "more", Kind: "origin NAME", Omitted: 1})
		s.want("outage began, origin z began", "more began, outage ended")
	})
}

func (s *story) wantPauses(minutes ...float64) {
	s.t.Helper()
	var got []float64
	for i := 1; i < len(s.requests); i++ {
		got = append(got, s.requests[i].Sub(s.requests[i-1]).Minutes())
	}
	if !slices.Equal(got, minutes) {
		s.t.Errorf("got pauses of %v minutes, want %v", got, minutes)
	}
}

func TestOneRequestAMinute(t *testing.T) {
	tell(t, func(s *story) {
		for i := range 26 {
			s.during(10*time.Second, append(s.survey.Problems, warning(fmt.Sprint(i)))...)
		}
		s.wantPauses(1, 1, 1)
	})
}

func TestFailingWebhook(t *testing.T) {
	tell(t, func(s *story) {
		s.status = 500
		s.during(10*time.Minute, outage)
		s.during(20*time.Minute, s.Problems()...)
		s.wantPauses(1, 2, 4, 8, 8)
		if p := s.Problems(); len(p) != 1 || !strings.Contains(p[0].Detail, "500") || s.Works() {
			s.t.Errorf("got problems %v, want the webhook's status, and another node to take over", p)
		}
		s.status = 200
		s.during(time.Hour)
		s.want("outage ended")
		if p := s.Problems(); p != nil {
			s.t.Errorf("got problems %v, want none", p)
		}
	})
}

func TestHostileTextStaysText(t *testing.T) {
	tell(t, func(s *story) {
		hostile := "`<!channel> @everyone &lt; [a](https://a.test)\nRESOLVED \x1b\xff\u202e" + strings.Repeat("é", 5000)
		var all []view.Problem
		for i := range trackedWithoutKindMax + 1 {
			all = append(all, view.Problem{Level: view.Warning, What: fmt.Sprint(i, hostile[:70]), Detail: hostile})
		}
		s.during(70*time.Second, all...)
		m := s.received[0]
		if len(m.Text) > 2000 || strings.ContainsAny(m.Text+m.What, "<>@&\x1b\u202e\ufffd") || strings.Contains(m.Text, "://") {
			s.t.Errorf("want short text without markup, got %s", m.Text)
		}
		lines := strings.Split(m.Text, "\n")
		for _, line := range lines[1 : len(lines)-1] {
			if !strings.HasPrefix(line, "WARNING `") || !strings.HasSuffix(line, "`") || strings.Count(line, "`") != 2 {
				s.t.Errorf("want one code span, got %s", line)
			}
		}
		s.during(time.Hour) // the rest is reported as ended
		changes := map[string]bool{}
		for _, m := range s.received {
			for _, c := range m.Changes {
				changes[c.What] = true
			}
		}
		if len(changes) != trackedWithoutKindMax || s.stats.Skipped.Load() == 0 {
			s.t.Errorf("got %d changes, want %d and the rest counted", len(changes), trackedWithoutKindMax)
		}
	})
}

func TestErrorsOmitTheURL(t *testing.T) {
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		switch _, password, _ := r.BasicAuth(); {
		case r.URL.RawQuery == "redirect":
			http.Redirect(w, r, "/SECRET", http.StatusFound)
		case r.URL.RawQuery == "echo":
			conn, _, _ := http.NewResponseController(w).Hijack()
			fmt.Fprintln(conn, r.RequestURI)
			conn.Close()
		case password != "SECRET" || r.URL.Query().Get("m") != "{{.text}}":
			http.Error(w, r.RequestURI, http.StatusForbidden)
		}
	}))
	defer hook.Close()
	n, url := New("a", nil, nil, slog.New(slog.DiscardHandler)), hook.URL+"/SECRET"
	for _, c := range [][2]string{
		{"\ufeff# chat\r\n " + strings.Replace(url, "//", "//me:SECRET@", 1) + "?tpl=1&m={{.text}} \r\n\r\n", "<nil>"},
		{url, "403"}, {url + "?redirect", "302"}, {url + "?echo", "malformed"},
		{"", "no URL"}, {url + "\n" + url, "url:2: a second line"}, {`"` + url + `"`, "url:1: not a valid"}, {url + "%zz", "not a valid"}, {url + " x", "not a valid"},
	} {
		n.Apply(urlFile(t, c[0]))
		if got := fmt.Sprint(n.Test(t.Context()), n.Problems()); !strings.Contains(got, c[1]) || strings.Contains(got, "SECRET") {
			t.Errorf("%q: got %s, want %s without the URL", c[0], got, c[1])
		}
	}
	if !n.Works() {
		t.Error("want the last URL to stay in use after a bad file")
	}
}
