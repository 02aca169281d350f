package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"edgecdn/admin"
	"edgecdn/admin/view"
	"edgecdn/internal/unit"
)

// statusCmd shows a node's status and the cluster's problems.
type statusCmd struct {
	nodeFlags `embed:""`
	JSON      bool `name:"json" help:"Print the response as JSON."`
	Check     bool `help:"For monitors: exit with 2 for a critical problem or no response, and with 1 for any other problem."`

	periodFlags `embed:""`
}

// Help implements kong.HelpProvider.
func (c *statusCmd) Help() string {
	return `Lists the problems of all nodes first, by severity. Fails if the node is unreachable or not ready, so it can be used as a health check. Warnings about this node's configuration come last, and do not change the exit code.

Examples:

  edge status
  edge status --since 12h
  edge status --data /var/lib/edge
  EDGE_TOKEN=... edge status --admin 10.0.0.7:8081 --json`
}

// Run prints the status.
func (c *statusCmd) Run() error {
	if c.Check && c.isSet() {
		return codedError{errors.New("status: --check tests the present: remove --since and --until"), exitUsage}
	}
	err := c.run(os.Stdout)
	if _, coded := errors.AsType[codedError](err); c.Check && err != nil && !coded {
		return codedError{err, exitCritical}
	}
	return err
}

// exitCritical is the code for CRITICAL in monitoring plugins, where 1 is WARNING.
const exitCritical = 2

func (c *statusCmd) run(stdout io.Writer) error {
	if c.isSet() {
		return c.showPast(stdout)
	}
	var raw json.RawMessage
	if err := c.call(http.MethodGet, "/v1/status", &raw); err != nil {
		return fmt.Errorf("status: %w", err)
	}
	var st admin.Status
	if err := json.Unmarshal(raw, &st); err != nil {
		return fmt.Errorf("status: %w", err)
	}
	if c.JSON {
		fmt.Fprintf(stdout, "%s\n", raw)
	} else {
		printStatus(stdout, &st)
	}
	switch found := c.Check && len(st.Problems) > 0; {
	case found && st.Problems[0].Level == view.Critical:
		return codedError{errors.New(view.Printable(st.Problems[0].What)), exitCritical}
	case len(st.NotReady) > 0:
		return codedError{errors.New("the node is not ready: " + strings.Join(st.NotReady, "; ")), exitFailed}
	case found:
		return codedError{errors.New(view.Printable(st.Problems[0].What)), exitFailed}
	}
	return nil
}

func printProblems(stdout io.Writer, problems []view.Problem) {
	w := newTableWriter(stdout)
	defer w.Flush()
	for _, p := range problems {
		text, note := joinNonEmpty(": ", p.What, p.Detail), p.Where
		if !p.Since.IsZero() {
			note = joinNonEmpty(", ", note, "for "+formatSince(p.Since))
		}
		if p.HasOldEvidence(time.Now()) {
			note = joinNonEmpty(", ", note, "last seen "+formatSince(p.LastSeen)+" ago")
		}
		if note != "" {
			text += " (" + note + ")"
		}
		w.printRow(strings.ToUpper(p.Level), text)
	}
	if len(problems) > 0 {
		w.printRow()
	}
}

func printStatus(stdout io.Writer, st *admin.Status) {
	printProblems(stdout, st.Problems)
	if st.Temporary != nil {
		printMeasures(stdout, st.Temporary)
		fmt.Fprintln(stdout)
	}
	w := newColumns(stdout)
	defer w.Flush()
	row := func(name, value string) { fmt.Fprintf(w, "%s\t%s\n", name, value) }
	row("phase", st.Phase)
	row("version", st.Version)
	row("up", (time.Duration(st.UptimeSeconds) * time.Second).String())
	for _, l := range st.Listeners {
		row(l.Protocol, l.Address)
	}
	for _, t := range st.Store {
		size := unit.Bytes(t.BytesMax).Approximate()
		value := fmt.Sprintf("%s, %s of %s", pluralize(t.Objects, "object"), formatBytes(t.Bytes), size)
		if t.Name == "disk" {
			value = fmt.Sprintf("%s, %s, %s reserved of %s", pluralize(t.Objects, "object"), formatBytes(t.BytesFilled), formatBytes(t.Bytes), size)
		}
		if t.Path != "" {
			value += ", " + t.Path
		}
		if t.Error != "" {
			value += ", " + strings.ToUpper(t.State) + ": " + t.Error
		}
		row(t.Name, value)
	}
	if c := st.Cluster; c != nil {
		value := fmt.Sprintf("%s at %s, %d of %d nodes alive", c.Phase, c.Address, c.Alive, c.Members)
		if len(c.Silent) > 0 {
			value += ", UNREACHABLE: " + strings.Join(c.Silent, ", ")
		}
		row("cluster", value)
	}
	file := st.Config.File
	if file == "" {
		file = "command-line flags"
	}
	row("config", fmt.Sprintf("%s, loaded %s, %s, %d refused", file, st.Config.Loaded.Local().Format(time.DateTime), pluralize(int64(st.Config.Reloads), "reload"), st.Config.Failures))
	if st.Config.LastError != "" {
		row("", "the last reload was refused: "+strings.ReplaceAll(st.Config.LastError, "\n", "\n\t"))
	}
	for _, warning := range st.Config.Warnings {
		row("", "warning: "+view.Printable(warning))
	}
}

func pluralize(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// formatBytes formats a size in binary units, such as "5.0 MiB".
func formatBytes(n int64) string { return unit.Bytes(n).Binary() }
