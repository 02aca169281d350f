package view

// filter.go selects requests for a tail.

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"edgecdn/internal/authority"
	"edgecdn/internal/typed"
)

// filterFieldBytesMax limits each parameter of a filter. No recorded value is longer.
const filterFieldBytesMax = textBytesMax

// Filter selects requests. The zero value selects all.
type Filter struct {
	// AllowedHosts has the names and wildcards to which the token is limited, if any.
	AllowedHosts         []string `json:",omitempty"`
	Host                 string
	Path                 string // a prefix of the target
	ID                   string
	Client               netip.Prefix
	StatusFrom, StatusTo int
	Statuses             [][2]int `json:",omitempty"` // the wanted ranges within those bounds
	Kinds                uint     // one bit per Kind
	Slower               time.Duration
}

// FilterNames are the parameters of ParseFilter.
var FilterNames = []string{"host", "path", "id", "client", "status", "outcome", "slower"}

var statusPattern = regexp.MustCompile(`^[1-9](\d\d|xx)$`)

// ParseFilter builds a filter from the parameters in FilterNames, any of which may be "". Its error is
// a *typed.Error.
func ParseFilter(get func(name string) string) (f Filter, err error) {
	for _, name := range []string{"host", "id", "status"} {
		if err := typed.CheckLength(name, get(name), filterFieldBytesMax); err != nil {
			return f, err
		}
	}
	f = Filter{Host: typed.Host(get("host")), Path: typed.Path(get("path")), ID: typed.Text(get("id"))}
	if f.Path != "" && f.Path[0] != '/' {
		return f, typed.Invalid("path", get("path"), "must begin with a slash")
	}
	if f.Client, err = typed.Network("client", get("client")); err != nil {
		return f, err
	}
	if err := f.setStatuses(get("status")); err != nil {
		return f, err
	}
	if err := f.setOutcome(get("outcome")); err != nil {
		return f, err
	}
	if slower := typed.Text(get("slower")); slower != "" {
		if f.Slower, err = time.ParseDuration(strings.ReplaceAll(slower, " ", "")); err != nil {
			return f, typed.Invalid("slower", slower, "is not a duration such as 500ms")
		}
	}
	return f, nil
}

func (f *Filter) setStatuses(list string) error {
	for _, status := range typed.List(strings.ToLower(list)) {
		if !statusPattern.MatchString(status) {
			return typed.Invalid("status", status, "is not a code or class, such as 404 or 5xx")
		}
		from, _ := strconv.Atoi(strings.ReplaceAll(status, "x", "0")) // the pattern guarantees digits
		to, _ := strconv.Atoi(strings.ReplaceAll(status, "x", "9"))
		f.Statuses = append(f.Statuses, [2]int{from, to})
		f.StatusFrom = min(cmp.Or(f.StatusFrom, from), from)
		f.StatusTo = max(f.StatusTo, to)
	}
	return nil
}

func (f *Filter) setOutcome(text string) error {
	switch outcome := strings.ToLower(typed.Text(text)); {
	case outcome == "miss":
		f.Kinds = 1<<Validated | 1<<Fetched | 1<<Uncacheable
	case outcome == errorLabel:
		f.Kinds = 1<<Validated | 1<<Fetched | 1<<Uncacheable | 1<<Local
		f.StatusFrom, f.StatusTo = max(f.StatusFrom, 500), cmp.Or(f.StatusTo, 599)
	case slices.Contains(kindNames[:], outcome):
		f.Kinds = 1 << slices.Index(kindNames[:], outcome)
	case outcome != "":
		return typed.Invalid("outcome", outcome, "is not one of miss, error, "+strings.Join(kindNames[:], ", "))
	}
	return nil
}

func (f *Filter) matches(s *Summary) bool {
	if f.AllowedHosts != nil && !authority.MatchesAny(f.AllowedHosts, s.Host) {
		return false
	}
	return s.Duration >= f.Slower && (f.Kinds == 0 || f.Kinds&(1<<s.Kind) != 0) && f.matchesStatus(s.Status) &&
		(f.ID == "" || f.ID == s.ID) && strings.HasPrefix(s.Target, f.Path) &&
		MatchesHost(f.Host, s.Route, s.Host) && f.matchesClient(s.Client)
}

func (f *Filter) matchesStatus(status int) bool {
	if f.StatusTo != 0 && (status < f.StatusFrom || status > f.StatusTo) {
		return false
	}
	contains := func(bounds [2]int) bool { return bounds[0] <= status && status <= bounds[1] }
	return f.Statuses == nil || slices.ContainsFunc(f.Statuses, contains)
}

func (f *Filter) matchesClient(client netip.Addr) bool {
	return !f.Client.IsValid() || f.Client.Contains(client.Unmap().WithZone(""))
}

// MatchesHost reports whether wanted is empty, equals the configured name, or equals host with or
// without its port.
func MatchesHost(wanted, route, host string) bool {
	if n := len(wanted); len(host) > n && host[n] == ':' {
		host = host[:n]
	}
	return wanted == "" || strings.EqualFold(wanted, route) || strings.EqualFold(wanted, host)
}
