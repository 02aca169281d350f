package main

// expect.go has the parts of edge check and edge explain that try a configuration file without a node.

import (
	"errors"
	"fmt"
	"io"

	"github.com/alecthomas/kong"

	"edgecdn/admin/view"
	"edgecdn/config"
	"edgecdn/node/explain"
)

// fileList takes all values that follow its flag, because the shell expands tests/*.yaml to several.
type fileList []string

// Decode implements kong.MapperValue.
func (l *fileList) Decode(ctx *kong.DecodeContext) error {
	for more := true; more; more = ctx.Scan.Peek().IsValue() {
		var file string
		if err := ctx.Scan.PopValueInto("file", &file); err != nil {
			return err
		}
		*l = append(*l, file)
	}
	return nil
}

func loadOffline(file string) (*config.Config, *explain.Offline, error) {
	cfg, err := config.LoadWithoutSecrets(file)
	if err != nil {
		return nil, nil, configError(err)
	}
	offline, err := explain.NewOffline(cfg)
	return cfg, offline, configError(err)
}

func explainFile(file string, q view.ExplainQuery) (*view.Explanation, error) {
	_, offline, err := loadOffline(file)
	if err != nil {
		return nil, err
	}
	e, err := offline.Explain(q)
	return &view.Explanation{Summary: e, Nodes: []view.NodeExplanation{e}}, err
}

func checkExpectations(file string, expectationFiles []string, stdout, stderr io.Writer) error {
	var cases []config.Expectation
	var mistakes error
	for _, name := range expectationFiles {
		read, err := config.ReadExpectations(name)
		cases = append(cases, read...)
		mistakes = errors.Join(mistakes, err)
	}
	if mistakes != nil {
		return codedError{fmt.Errorf("invalid expectations:\n%w", mistakes), exitConfig}
	}
	cfg, offline, err := loadOffline(file)
	if err != nil {
		return err
	}
	for _, w := range cfg.Warnings() {
		fmt.Fprintln(stderr, "warning:", w)
	}
	failed := 0
	for _, want := range cases {
		failures, err := offline.Check(want)
		if err != nil {
			return codedError{err, exitConfig}
		}
		for _, line := range failures {
			fmt.Fprintln(stdout, view.Printable(line))
		}
		failed += min(len(failures), 1)
	}
	if failed > 0 {
		return fmt.Errorf("check: %d of %s failed", failed, pluralize(int64(len(cases)), "case"))
	}
	_, err = fmt.Fprintf(stdout, "%s passed\n", pluralize(int64(len(cases)), "case"))
	return err
}
