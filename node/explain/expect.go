package explain

// expect.go compares what a configuration does with what its author expects.

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"edgecdn/admin/view"
	"edgecdn/config"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// Check returns a line for each part of an expectation that fails. An error means that its request is invalid.
func (o *Offline) Check(want config.Expectation) (failures []string, err error) {
	q := view.ExplainQuery{URL: want.URL, Method: want.Method, Client: want.Client}
	for _, name := range slices.Sorted(maps.Keys(want.Headers)) {
		q.Headers = append(q.Headers, name+": "+want.Headers[name])
	}
	var given []message.Field
	if want.TTL != nil || want.Response != nil {
		given = []message.Field{}
		for _, name := range slices.Sorted(maps.Keys(want.Given)) {
			given = append(given, message.Field{Name: strings.ToLower(name), Value: want.Given[name]})
		}
	}
	got, err := o.try(q, given)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", want.Position, err)
	}
	for _, m := range compare(want, got) {
		line := fmt.Sprintf("%s: expected %s, got %s", want.Position, m.expected, m.got)
		if position := o.positionOf(got, m.isSetBy); position != "" {
			line += " (" + position + ")"
		}
		failures = append(failures, line)
	}
	return failures, nil
}

// A mismatch is a part of an expectation that fails.
type mismatch struct {
	expected, got string
	// isSetBy selects the policies that have a say in that part.
	isSetBy func(*route.Policy) bool
}

func compare(want config.Expectation, got trial) (all []mismatch) {
	expect := func(passes bool, key string, expected any, outcome string, isSetBy func(*route.Policy) bool) {
		if !passes {
			all = append(all, mismatch{fmt.Sprint(key, " ", expected), outcome, isSetBy})
		}
	}
	setsAccess := func(p *route.Policy) bool { return !reflect.ValueOf(p.Access).IsZero() }
	same := slices.Equal(slices.Sorted(slices.Values(want.Requires)), slices.Sorted(slices.Values(got.Requires)))
	expect(same, "requires", want.Requires, got.outcome(), setsAccess)
	if want.Status != nil {
		expect(*want.Status == got.Status, "status", *want.Status, got.outcome(), nil)
	}
	if want.Location != nil {
		expect(got.Status != 0 && *want.Location == got.Location, "location", *want.Location, got.outcome(), nil)
	}
	for _, name := range slices.Sorted(maps.Keys(want.Response)) {
		setsHeaders := func(p *route.Policy) bool { return p.Response.HasRules() }
		value := strings.Join(got.header.Values(name), ", ")
		expect(value == want.Response[name], name, strconv.Quote(want.Response[name]), strconv.Quote(value), setsHeaders)
	}
	if got.Status != 0 {
		expect(want.Status != nil || want.Location != nil, "an origin to be", "asked", got.outcome(), nil)
		return all
	}
	if want.Origin != nil {
		setsOrigin := func(p *route.Policy) bool { return p.Origin != "" }
		expect(*want.Origin == got.Origin, "origin", *want.Origin, "origin "+got.Origin, setsOrigin)
	}
	if want.Target != nil {
		rewrites := func(p *route.Policy) bool { return p.Rewrite != nil }
		expect(*want.Target == got.Target, "target", *want.Target, "target "+got.Target, rewrites)
	}
	if want.Bypass != nil {
		setsBypass := func(p *route.Policy) bool { return p.Cache.Bypass != nil }
		expect(*want.Bypass == got.Bypass, "bypass", *want.Bypass, fmt.Sprint("bypass ", got.Bypass), setsBypass)
	}
	if want.TTL != nil {
		setsTTL := func(p *route.Policy) bool { return p.Cache.Bypass != nil || p.Cache.Freshness != nil }
		outcome := strings.TrimSuffix(fmt.Sprintf("ttl %v: %s", got.ttl, got.whyNoTTL), ": ")
		expect(*want.TTL == got.ttl, "ttl", *want.TTL, outcome, setsTTL)
	}
	return all
}

// outcome says who responds.
func (t trial) outcome() string {
	text := "origin " + t.Origin
	if t.Status != 0 {
		text = fmt.Sprintf("status %d: %s", t.Status, t.Why)
	}
	if t.Requires != nil {
		text += ", which requires " + strings.Join(t.Requires, " and ")
	}
	return text
}

// positionOf returns the position of the last policy that isSetBy selects, or else of the last that applies at all.
func (o *Offline) positionOf(t trial, isSetBy func(*route.Policy) bool) string {
	if t.request.Route == nil {
		return ""
	}
	if path := redirectPath(t.request); path != "" && t.Status/100 == 3 {
		return o.config.Position(path)
	}
	var last, selected string
	for _, p := range policiesOf(o.config, t.request.Route) {
		last = p.path
		if isSetBy != nil && isSetBy(p.Policy) {
			selected = p.path
		}
	}
	return o.config.Position(cmp.Or(selected, last))
}
