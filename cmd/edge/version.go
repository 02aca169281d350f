package main

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
)

// release is the version of a build without a Git tag. The Makefile reads this line.
const release = "0.14"

// versionCmd prints the version of edge, the Go version and the platform.
type versionCmd struct{}

// Help implements kong.HelpProvider.
func (versionCmd) Help() string {
	return `Example:

  edge version`
}

// Run prints the version.
func (c versionCmd) Run() error { return c.run(os.Stdout) }

func (versionCmd) run(stdout io.Writer) error {
	_, err := fmt.Fprintf(stdout, "edge %s (%s, %s/%s)\n", version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return err
}

// buildVersion returns the Git tag from the build info, or else the release with the commit, or with "dev"
// if no commit was recorded.
func buildVersion(info *debug.BuildInfo, ok bool) string {
	if !ok {
		return release + "-dev"
	}
	commit, dirty := "", ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "-dirty"
		}
	}
	if len(commit) < 12 {
		return release + "-dev"
	}
	// Without a tag, Go records a pseudo-version that contains the commit.
	if tag, _, _ := strings.Cut(info.Main.Version, "+"); strings.HasPrefix(tag, "v") && !strings.Contains(tag, commit[:12]) {
		return tag + dirty
	}
	return release + "-g" + commit[:7] + dirty
}
