package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"edgecdn/cache/preload"
	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
	"edgecdn/node"
)

// preloadCmd fetches URLs into the caches.
type preloadCmd struct {
	URLs     []string   `arg:"" optional:"" name:"url" sep:"none" help:"URLs; - reads them from standard input, one per line."`
	Sitemap  []string   `sep:"none" placeholder:"URL" help:"Preload the URLs in this sitemap or sitemap index. May be repeated."`
	Playlist []string   `sep:"none" placeholder:"URL" help:"Preload this HLS playlist with its variants and segments. May be repeated."`
	Site     []string   `placeholder:"SITE" help:"Sites (PoPs) to preload. Default: all."`
	Rate     float64    `default:"100" help:"URLs per second for each PoP."`
	MaxBytes unit.Bytes `placeholder:"SIZE" help:"Stop after a PoP has fetched this much, such as 10GiB. Default: half of its cache size."`
	Header   []string   `short:"H" sep:"none" placeholder:"'NAME: VALUE'" help:"Request header that selects a variant. May be repeated."`
	JSON     bool       `name:"json" help:"Print the receipt as JSON."`

	nodeFlags `embed:""`
}

const (
	preloadListMax      = 32 * unit.MiB
	preloadPollInterval = 200 * time.Millisecond
	preloadLogInterval  = 10 * time.Second // progress interval if stderr is not a terminal
)

// Help implements kong.HelpProvider.
func (c *preloadCmd) Help() string {
	return `Waits until every URL is cached in every PoP, and fails if any is not. URLs that are already cached are not fetched again. Ctrl-C cancels the preload.

Examples:

  edge preload https://www.example.com/app.js https://www.example.com/app.css
  edge preload --sitemap https://www.example.com/sitemap.xml --site fra,ams --rate 50
  edge preload --playlist https://www.example.com/film/master.m3u8 --max-bytes 20GiB
  generate-urls | edge preload - --json`
}

// Run starts a preload job and waits for it to end.
func (c *preloadCmd) Run() error {
	if err := c.run(); err != nil {
		return fmt.Errorf("preload: %w", err)
	}
	return nil
}

func (c *preloadCmd) run() error {
	body, err := c.body(os.Stdin)
	if err != nil {
		return codedError{err, exitUsage}
	}
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(interrupted, stop) // a second signal ends the program
	resp, err := c.send(nodeRequest{method: http.MethodPost, path: "/v1/preloads", body: body, timeout: requestTimeout})
	if err != nil {
		return err
	}
	if resp.status != http.StatusAccepted {
		return resp.asError()
	}
	var receipt preload.Receipt
	if err := resp.decode(&receipt); err != nil {
		return err
	}
	if err := c.followPreload(interrupted, &receipt, time.Time{}); err != nil {
		return fmt.Errorf("%w; run the preload again", err)
	}
	if c.JSON {
		err = json.NewEncoder(os.Stdout).Encode(receipt)
	} else {
		_, err = fmt.Print(preloadTable(&receipt), preloadFailures(&receipt))
	}
	switch {
	case receipt.Error != "":
		return errors.New(receipt.Error)
	case receipt.State != preload.Done || receipt.Failed > 0:
		return errors.New("some URLs were not cached")
	}
	return err
}

// body returns the JSON body of the preload request.
func (c *preloadCmd) body(stdin io.Reader) ([]byte, error) {
	q := preload.Request{Sitemaps: c.Sitemap, Playlists: c.Playlist, Sites: c.Site, Rate: c.Rate, MaxBytes: int64(c.MaxBytes), Headers: map[string]string{}}
	for _, header := range c.Header {
		name, value, ok := strings.Cut(header, ":")
		if name = strings.ToLower(name); !ok || q.Headers[name] != "" {
			return nil, fmt.Errorf("invalid --header %q: write NAME: VALUE, and use each name only once", header)
		}
		q.Headers[name] = value
	}
	for _, argument := range c.URLs {
		if argument != "-" {
			q.URLs = append(q.URLs, textfile.Trim(argument))
			continue
		}
		text, err := textfile.ReadFrom(stdin, "standard input", preloadListMax)
		if err != nil {
			return nil, err
		}
		urls, err := preload.ParseList("standard input", text)
		if err != nil {
			return nil, err
		}
		q.URLs = append(q.URLs, urls...)
	}
	switch {
	case len(q.URLs)+len(q.Sitemaps)+len(q.Playlists) == 0:
		return nil, errors.New("nothing to preload: give URLs as arguments or on standard input (-), --sitemap or --playlist")
	case !(c.Rate > 0):
		return nil, errors.New("--rate must be greater than 0")
	}
	return json.Marshal(q)
}

// followPreload updates the receipt and shows the progress until the job has ended, or until the deadline if that is
// not zero. An interruption cancels the job.
func (f *nodeFlags) followPreload(interrupted context.Context, receipt *preload.Receipt, deadline time.Time) error {
	terminal, logged := node.IsTerminal(os.Stderr), time.Now()
	for !receipt.Ended() && (deadline.IsZero() || time.Now().Before(deadline)) {
		if terminal || time.Since(logged) >= preloadLogInterval {
			fmt.Fprint(os.Stderr, preloadTable(receipt))
			logged = time.Now()
		}
		method := http.MethodGet
		select {
		case <-time.After(preloadPollInterval):
		case <-interrupted.Done():
			method = http.MethodDelete
		}
		if err := f.call(method, "/v1/preloads/"+receipt.ID, receipt); err != nil {
			return err
		}
		if terminal {
			fmt.Fprintf(os.Stderr, "\r\x1b[%dA\x1b[J", len(receipt.Sites)+1) // erases the table
		}
	}
	return nil
}

func preloadTable(r *preload.Receipt) string {
	var b strings.Builder
	w := newColumns(&b)
	hasImages := slices.ContainsFunc(r.Sites, func(s preload.Site) bool {
		return s.ImageCopies.Stored+s.ImageCopies.Missing > 0
	})
	fmt.Fprint(w, "SITE\tURLS\tSTORED\tALREADY CACHED\tFAILED\tFETCHED")
	if hasImages {
		fmt.Fprint(w, "\tIMAGE COPIES")
	}
	fmt.Fprintln(w)
	for _, s := range r.Sites {
		fmt.Fprintf(w, "%s\t%d of %d\t%d\t%d\t%d\t%s",
			cmp.Or(s.Name, "-"), s.Stored+s.Cached+s.Failed, r.URLs,
			s.Stored, s.Cached, s.Failed, formatBytesSI(s.Bytes))
		if hasImages {
			fmt.Fprintf(w, "\t%d of %d", s.ImageCopies.Stored, s.ImageCopies.Stored+s.ImageCopies.Missing)
		}
		fmt.Fprintln(w)
	}
	_ = w.Flush() // a strings.Builder cannot fail
	return b.String()
}

func preloadFailures(r *preload.Receipt) string {
	var b strings.Builder
	line := func(what, site, text string) {
		if site != "" {
			what += " in " + site
		}
		quoted := strconv.Quote(text) // escape control characters, which a sitemap may contain
		fmt.Fprintf(&b, "%s: %s\n", what, quoted[1:len(quoted)-1])
	}
	for _, s := range r.Sites {
		if s.Error != "" {
			line("stopped", s.Name, s.Error)
		}
		if s.ImageCopies.Missing > 0 {
			line("image copies are missing", s.Name, "the nodes' logs and edge explain say why")
		}
	}
	for _, f := range r.Failures {
		line("failed", f.Site, strings.TrimPrefix(f.URL+": "+f.Reason, ": "))
	}
	if more := r.Failed - len(r.Failures); more > 0 {
		fmt.Fprintf(&b, "and %d more failures\n", more)
	}
	return b.String()
}
