package publish

// _headers and _redirects are ordinary files of a version that are parsed instead of served.

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"path"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"edgecdn/publish/rules"
)

var ruleFiles = []string{rules.HeadersFile, rules.RedirectsFile}

func (f File) isRuleFile() bool { return slices.Contains(ruleFiles, f.Path) }

func (f File) isMisplacedConfig() bool { return f.isHostConfig() && !f.isRuleFile() }

// ignores reports whether a file of m is neither served nor applied.
func (m *manifest) ignores(f File) bool { return f.isHostConfig() && !(m.Rules && f.isRuleFile()) }

var (
	errCannotApplyRules = failure{ErrUnavailable, "it runs a version of edge that would serve _headers and _redirects instead of applying them: upgrade it"}
	errManyPatterns     = failure{ErrUnavailable, "it runs a version of edge that allows only 200 patterns in _headers or _redirects: upgrade it"}
)

// checkRuleSupport fails if the next version has rules that a peer cannot apply.
func (r *rollout) checkRuleSupport(ctx context.Context, p Peer) error {
	if !r.next.live().Rules {
		return nil
	}
	op, unsupported := opRules, errCannotApplyRules
	if set := r.change.rules; set != nil && set.HasManyPatterns() {
		op, unsupported = opManyPatterns, errManyPatterns
	}
	err := r.call(ctx, p, op)
	if errors.Is(err, ErrInvalid) && strings.Contains(err.Error(), "unknown operation") {
		return unsupported
	}
	return err
}

// loadRules returns the rules of a version. The first call reads them from disk or from a peer.
func (s *Site) loadRules(ctx context.Context, m *manifest) (*rules.Set, error) {
	if set := m.parsed.Load(); set != nil {
		return set, nil
	}
	set := new(rules.Set)
	if !m.Rules {
		m.parsed.Store(set)
		return set, nil
	}
	for _, slots := range []chan struct{}{s.parsing, s.sites.rules.parsers} {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if set := m.parsed.Load(); set != nil {
			return set, nil
		}
	}
	for _, name := range ruleFiles {
		if f, ok := m.find(name); ok {
			if err := s.parseRuleFile(ctx, f, set); err != nil {
				return nil, err
			}
		}
	}
	s.sites.keepRules(m, set)
	return set, nil
}

func (s *Site) parseRuleFile(ctx context.Context, f File, set *rules.Set) error {
	if f.Size > rules.FileBytesMax {
		return fail(ErrInvalid, "%s has %d bytes, and the limit is %d MiB", f.Path, f.Size, rules.FileBytesMax>>20)
	}
	content, err := s.open(ctx, f, 0, f.Size)
	if err != nil {
		return fail(ErrUnavailable, "cannot read %s: %v", f.Path, err)
	}
	defer content.Close()
	var text bytes.Buffer
	if got, err := digest(&text, content, nil); err != nil || got.Hash != f.Hash {
		return fail(ErrUnavailable, "cannot read %s: it is incomplete or damaged", f.Path)
	}
	if err := set.Parse(f.Path, &text); err != nil {
		return fail(ErrInvalid, "%v", err)
	}
	return nil
}

// lookUp chooses between a file, a rule of _redirects, and the fallback.
func (v *snapshot) lookUp(r Request, set *rules.Set) Found {
	if set.TooLong(r.URL.Path) {
		return Found{Status: http.StatusRequestURITooLong}
	}
	found, exists := v.resolve(r.Path)
	exists = exists && !r.Invalid
	match, matched := set.Redirect(r.URL)
	// A catch-all page must not replace the retained chunks that open tabs still load.
	catchAll := match.Pattern && !match.Captured && !match.Force && (match.Status == http.StatusOK || match.Status == http.StatusNotFound)
	shadowed := exists && !match.Force && (catchAll || found.File.Path == "" || v.live().has(found.File.Path))
	if matched && !shadowed && !isHostConfig(r.Path) {
		found = v.follow(match, r)
	} else if catchAll = !exists; catchAll {
		found = v.live().fallback(r)
	}
	found.Header, found.DependsOnHost = set.Headers(r.URL), set.DependsOnHost()
	if ext := path.Ext(r.Path); catchAll && ext != "" && ext != path.Ext(found.File.Path) {
		found.StandIn = true
	}
	return found
}

// follow applies a rule. Its target is not matched against the rules again.
func (v *snapshot) follow(match rules.Match, r Request) Found {
	found := Found{Location: match.Location, Lifetime: lifetimeMax}
	if match.Location == "" {
		name, ok := norm.NFC.String(match.File), false
		if found, ok = v.resolve(name); ok && found.File.Path == "" {
			found, ok = v.resolve(name + "/")
			ok = ok && found.File.Path != ""
		}
		if !ok && match.Status == http.StatusOK {
			return Found{Status: http.StatusNotFound, File: v.live().notFoundPage(r)}
		} else if !ok {
			return Found{Status: match.Status}
		}
		found.Rewritten, found.Captured = true, match.Captured
	}
	if found.Status = match.Status; match.Pattern && !match.Force {
		found.Lifetime = 0 // for the same reason as in fallback
	}
	return found
}
