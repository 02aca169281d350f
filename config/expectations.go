package config

// expectations.go reads the files of edge check --expect. Package explain compares them with a configuration.

import (
	"fmt"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"
	"golang.org/x/net/http/httpguts"
)

// The values of Expectation.Requires, in the order in which they are checked.
const (
	RequiresCertificate = "client_certificate"
	RequiresSignature   = "signature"
	RequiresPassword    = "password"
	RequiresAsk         = "ask"
)

var requirements = []string{RequiresCertificate, RequiresSignature, RequiresPassword, RequiresAsk}

// An Expectation is a request, and what should happen to it. A nil field expects nothing.
type Expectation struct {
	URL     string            `yaml:"url"`
	Method  string            `yaml:"method"`
	Headers map[string]string `yaml:"headers"`
	Client  string            `yaml:"client"` // a valid address, or ""
	// Given has the headers of the origin's imagined 200 response.
	Given map[string]string `yaml:"given"`

	Status   *int           `yaml:"status"`
	Location *string        `yaml:"location"`
	Origin   *string        `yaml:"origin"`
	Target   *string        `yaml:"target"`
	Bypass   *bool          `yaml:"bypass"`
	TTL      *time.Duration `yaml:"ttl"`
	Requires []string       `yaml:"requires"` // nil expects none
	// Response has headers that the client gets from a warm node. "" expects that a header is absent.
	Response map[string]string `yaml:"response"`

	Position string `yaml:"-"` // as file:line
}

// ReadExpectations reads a file with a list of expectations. Its mistakes are an *Error.
func ReadExpectations(path string) ([]Expectation, error) {
	data, err := readConfigFile(path)
	if err != nil {
		return nil, err
	}
	const noCase = `has no case: add one, such as - {url: "https://www.example.com/admin/", status: 403}`
	d := newDecoder(path, os.LookupEnv)
	var all []Expectation
	root := d.parseValue(data, new(anchorScope), noCase)
	if root != nil && d.expectKind(root, root.Line, "", yaml.SequenceNode) {
		d.appendItems(root, "", reflect.ValueOf(&all).Elem())
		if len(all) == 0 {
			d.add(Problem{Text: noCase})
		}
	}
	for i := range all {
		at := fmt.Sprintf("[%d]", i)
		all[i].Position = d.files.position(d.line(at))
		all[i].validate(func(key, problem string) { d.report(joinPath(at, key), problem) })
	}
	return all, d.err()
}

func (e *Expectation) validate(report func(key, problem string)) {
	if e.URL == "" {
		report("url", "is missing")
	}
	if _, err := netip.ParseAddr(e.Client); err != nil && e.Client != "" {
		report("client", fmt.Sprintf("%q is not an IP address", e.Client))
	}
	answersItself := e.Status != nil || e.Location != nil
	reachesOrigin := e.Origin != nil || e.Target != nil || e.Bypass != nil || e.TTL != nil
	switch {
	case !answersItself && !reachesOrigin && e.Requires == nil && len(e.Response) == 0:
		report("", "expects nothing: add status, location, origin, target, bypass, ttl, response or requires")
	case answersItself && reachesOrigin:
		report("", "can never pass: status and location are edge's own response, so no origin is asked")
	case e.Given != nil && e.TTL == nil && e.Response == nil:
		report("given", "has no effect without ttl or response")
	}
	for name, value := range e.Given {
		isFraming := slices.Contains([]string{"content-length", "transfer-encoding"}, strings.ToLower(name))
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) || isFraming {
			report(joinPath("given", name), "is not a valid header for a response without a body")
		}
	}
	for name := range e.Response {
		if !httpguts.ValidHeaderFieldName(name) {
			report(joinPath("response", name), "is not a valid header name")
		}
	}
	for i, name := range e.Requires {
		if !slices.Contains(requirements, name) {
			report(fmt.Sprintf("requires[%d]", i), fmt.Sprintf("%q is not one of %s", name, strings.Join(requirements, ", ")))
		}
	}
}
