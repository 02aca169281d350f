package view

// problem_type.go gives each kind of problem a stable code, and finds the code of a problem that has only a title.

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Areas say which screen of the dashboard tells more about a problem.
const (
	AreaOrigins = "origins"
	AreaNodes   = "nodes"
)

// placeholder stands for a subject in a title.
const placeholder = "NAME"

// ProblemType is one kind of problem. Create it with Define.
type ProblemType struct {
	// Code never changes after a release.
	Code  string
	Level string
	Area  string
	// Title has NAME for each subject, such as an origin. Numbers and errors belong in a problem's detail.
	Title string
	// FormerTitle is the title in release 0.12, if that was another. Histories of that release have no codes.
	FormerTitle string
	// Remedy is what the manual advises, in Markdown.
	Remedy string
}

// problemTypes is filled while packages are initialized, and constant afterwards.
var problemTypes = []*ProblemType{}

func addToTable(t ProblemType) *ProblemType {
	problemTypes = append(problemTypes, &t)
	return &t
}

// Define adds a type of another package to those that ProblemTypes lists. Call it only to initialize a variable.
func Define(t ProblemType) *ProblemType { return addToTable(t) }

// ProblemTypes returns all types, sorted by code.
func ProblemTypes() []*ProblemType {
	return slices.SortedFunc(slices.Values(problemTypes), func(a, b *ProblemType) int {
		return cmp.Compare(a.Code, b.Code)
	})
}

// Problem returns a problem of this type. since is zero if its beginning is not known.
func (t *ProblemType) Problem(detail string, since time.Time, subjects ...string) Problem {
	p := Problem{Code: t.Code, Level: t.Level, Area: t.Area, What: t.Title, Detail: detail, Since: since}
	if len(subjects) == 0 {
		return p
	}
	return p.about(subjects)
}

// about replaces each NAME in p.What with a subject, in order.
func (p Problem) about(subjects []string) Problem {
	parts := strings.SplitN(p.What, placeholder, len(subjects)+1)
	p.Kind = p.What
	p.What = parts[0]
	for i, part := range parts[1:] {
		p.What += subjects[i] + part
		p.Subjects = append(p.Subjects, subjects[i])
	}
	return p
}

// ProblemID identifies a problem across nodes, restarts and releases. Only a problem whose code is not known
// is identified by its title.
func ProblemID(code string, subjects []string, title string) string {
	if code == "" {
		return "\x00" + title
	}
	return code + "\x00" + strings.Join(subjects, "\x00")
}

// ID is the ProblemID of p.
func (p *Problem) ID() string { return ProblemID(p.Code, p.Subjects, p.What) }

// Recognize returns the code and the subjects of a title that release 0.12 or an older one has written.
// The code is "" if no type had that title.
func Recognize(title string) (code string, subjects []string) {
	longest := 0 // the most specific pattern wins: "origin NAME is down" also matches the title of an endpoint
	for _, t := range problemTypes {
		pattern := cmp.Or(t.FormerTitle, t.Title)
		found, ok := matchTitle(pattern, title)
		fixedBytes := len(pattern) - len(found)*len(placeholder)
		if ok && fixedBytes > longest {
			code, subjects, longest = t.Code, found, fixedBytes
		}
	}
	return code, subjects
}

// matchTitle returns what each NAME of pattern stands for in title.
func matchTitle(pattern, title string) (subjects []string, ok bool) {
	fixed, pattern, hasSubject := strings.Cut(pattern, placeholder)
	if !hasSubject {
		return nil, title == fixed
	}
	title, ok = strings.CutPrefix(title, fixed)
	for ok && hasSubject {
		var subject string
		fixed, pattern, hasSubject = strings.Cut(pattern, placeholder)
		if hasSubject {
			subject, title, ok = strings.Cut(title, fixed)
		} else {
			subject, ok = strings.CutSuffix(title, fixed)
		}
		subjects = append(subjects, subject)
	}
	return subjects, ok
}
