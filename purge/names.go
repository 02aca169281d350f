package purge

// names.go parses purge targets into the canonical form in which they are stored and compared. The
// target that a token is checked against is therefore exactly the one that is purged.

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"
	"unicode/utf8"

	"edgecdn/cache/purged"
	"edgecdn/internal/authority"
	"edgecdn/internal/target"
	"edgecdn/internal/typed"
)

// Kind is the type of a purge's targets.
type Kind string

// The kinds of targets.
const (
	// URL targets are absolute URLs. They match all responses stored for the URL, over both http and
	// https.
	URL Kind = "url"
	// Prefix targets are a host and a path, such as www.example.com/static. They match that path and
	// all paths below it, with any query and either scheme.
	Prefix Kind = "prefix"
	// Host targets are host names, with a port only if it is not the default.
	Host Kind = "host"
	// Group targets are cache tags of one host.
	Group Kind = "group"
	// All has no targets and matches everything.
	All Kind = "all"
)

var kindByCacheKind = map[purged.Kind]Kind{
	purged.URL: URL, purged.Prefix: Prefix, purged.Host: Host, purged.Group: Group, purged.Everything: All,
}

// Limits on the targets of one purge.
const (
	URLsMax     = purgesMax
	PrefixesMax = 256
	HostsMax    = 256
	GroupsMax   = 256
	// TargetBytesMax limits the length of a target before parsing.
	TargetBytesMax = 8 << 10
)

// Max returns how many targets a purge of this kind may have.
func (k Kind) Max() int {
	return map[Kind]int{URL: URLsMax, Prefix: PrefixesMax, Host: HostsMax, Group: GroupsMax}[k]
}

// Target is one target of a purge, in canonical form.
type Target = purged.Purge

// Parse parses a target as an operator writes it. If the target is invalid, problem describes why. For
// a group, the caller must set Host.
func (k Kind) Parse(text string) (t Target, problem string) {
	switch k {
	case URL:
		t, problem = parseURL(text)
	case Prefix:
		t, problem = parsePrefix(text)
	case Host:
		t.Kind = purged.Host
		t.Host, problem = ParseHost(text)
	case Group:
		return Target{Kind: purged.Group, Name: text}, groupProblem(text)
	default:
		return t, "takes no targets"
	}
	if problem != "" {
		return Target{}, problem
	}
	if err := t.Check(); err != nil {
		return Target{}, strings.TrimPrefix(err.Error(), purged.ErrInvalid.Error()+": ")
	}
	return t, ""
}

func parseURL(text string) (Target, string) {
	if problem := syntaxProblem(text); problem != "" {
		return Target{}, problem
	}
	if text[0] == '/' {
		return Target{}, fmt.Sprintf("%.80q has no host: write an absolute URL such as https://www.example.com/logo.svg", text)
	}
	scheme, rest, ok := strings.Cut(text, "://")
	if scheme = strings.ToLower(scheme); !ok || scheme != "http" && scheme != "https" {
		return Target{}, fmt.Sprintf("%.80q is not an absolute http or https URL, such as https://www.example.com/logo.svg", text)
	}
	hostPort, path := cutAuthority(rest)
	host, ok := authority.Parse(hostPort, scheme)
	if !ok {
		return Target{}, fmt.Sprintf("%.80q has no valid host: use a name or address with an optional port and no user name", text)
	}
	if strings.HasSuffix(path, "*") && !strings.Contains(path, "?") {
		return Target{}, "ends in *, but wildcards are not supported: " + InsteadOfPattern(host, path)
	}
	if !strings.HasPrefix(path, "/") {
		path = "/" + path // the path was empty, or only a query
	}
	return Target{Kind: purged.URL, Scheme: scheme, Host: host, Name: target.Canonical(path)}, ""
}

// InsteadOfPattern advises the purge that covers what someone means by a URL with "*".
func InsteadOfPattern(host, pattern string) string {
	prefix, _, _ := strings.Cut(pattern, "?")
	if before, _, found := strings.Cut(prefix, "*"); found {
		prefix, _ = path.Split(before)
	}
	if prefix = strings.TrimRight(prefix, "/"); prefix == "" {
		return "purge the host " + host
	}
	return fmt.Sprintf("purge the prefix %.80s", host+prefix)
}

func parsePrefix(text string) (Target, string) {
	if problem := syntaxProblem(text); problem != "" {
		return Target{}, problem
	}
	if strings.Contains(text, "://") {
		return Target{}, "remove the scheme: a prefix such as www.example.com/static covers both http and https"
	}
	hostPort, path := cutAuthority(text)
	if hostPort == "" {
		return Target{}, "has no host: write a prefix such as www.example.com/static"
	}
	host, problem := ParseHost(hostPort)
	switch {
	case problem != "":
		return Target{}, problem
	case path == "" || path == "/":
		return Target{}, "this prefix is the whole host: list it under hosts instead"
	case strings.HasSuffix(path, "//"):
		return Target{}, "ends in two slashes: write one or none"
	case strings.ContainsAny(path, "?*"):
		return Target{}, "a prefix cannot contain a query or *: it already covers everything below its path"
	}
	return Target{Kind: purged.Prefix, Host: host, Name: target.Canonical(strings.TrimSuffix(path, "/"))}, ""
}

// ParseHost parses a host name. It rejects the default ports 80 and 443.
func ParseHost(text string) (host, problem string) {
	if problem := syntaxProblem(text); problem != "" {
		return "", problem
	}
	host, ok := authority.Parse(text, "")
	switch {
	case !ok && len(typed.SplitURL(text).Target) > 1:
		return "", "remove the path: a host is only a name, such as www.example.com"
	case !ok && strings.Contains(text, "://"):
		return "", "remove the scheme: a host such as www.example.com covers both http and https"
	case !ok && strings.HasPrefix(text, "*."):
		return "", "wildcards are not supported in purges: list each host"
	case !ok:
		return "", fmt.Sprintf("%.80q is not a host name, such as www.example.com", text)
	case strings.HasSuffix(host, ":80"), strings.HasSuffix(host, ":443"):
		if !strings.HasSuffix(host, "]") {
			return "", "remove the port: 80 and 443 are the defaults for http and https"
		}
	}
	return host, ""
}

// groupProblem describes why a group name is invalid, or returns "".
func groupProblem(name string) string {
	if name == "" {
		return "is empty"
	}
	if len(name) > TargetBytesMax {
		return fmt.Sprintf("is longer than %d bytes", TargetBytesMax)
	}
	for i := range len(name) {
		if name[i] < ' ' || name[i] >= 0x7f {
			return "has characters that are invalid in a header: use printable ASCII"
		}
	}
	if name[0] == ' ' || name[len(name)-1] == ' ' {
		return "begins or ends with a space"
	}
	return ""
}

// syntaxProblem describes why text cannot be a target, or returns "". It rejects bytes that clients
// escape inconsistently, and fragments, which clients do not send.
func syntaxProblem(text string) string {
	switch {
	case text == "":
		return "is empty"
	case len(text) > TargetBytesMax:
		return fmt.Sprintf("is longer than %d bytes", TargetBytesMax)
	case strings.Contains(text, "#"):
		return "remove the fragment (#...): clients do not send it"
	}
	for i := range len(text) {
		if text[i] <= ' ' || text[i] >= 0x7f {
			return "has a space, or a character outside printable ASCII: percent-encode it, such as %20 for a space"
		}
	}
	return ""
}

func cutAuthority(text string) (hostPort, rest string) {
	if i := strings.IndexAny(text, "/?"); i >= 0 {
		return text[:i], text[i:]
	}
	return text, ""
}

// ErrInvalid is wrapped by the errors for an invalid Request. Nothing was purged.
var ErrInvalid = errors.New("purge: invalid request")

// validatedPurges validates r and returns the purges for the cache to apply.
func (r *Request) validatedPurges() ([]purged.Purge, error) {
	switch {
	case len(r.Actor) > actorBytesMax || !isPlainText(r.Actor):
		return nil, fmt.Errorf("%w: the actor must be text of at most %d bytes", ErrInvalid, actorBytesMax)
	case len(r.Reason) > ReasonBytesMax || !isPlainText(r.Reason):
		return nil, fmt.Errorf("%w: the reason must be text of at most %d bytes, without control characters", ErrInvalid, ReasonBytesMax)
	case r.Kind == All && len(r.Targets) == 0:
		return []purged.Purge{{Kind: purged.Everything, Soft: r.Soft}}, nil
	case len(r.Targets) == 0 || len(r.Targets) > r.Kind.Max():
		return nil, fmt.Errorf("%w: %d targets of kind %q: specify 1 to %d", ErrInvalid, len(r.Targets), r.Kind, r.Kind.Max())
	}
	all := make([]purged.Purge, len(r.Targets))
	for i, t := range r.Targets {
		if kindByCacheKind[t.Kind] != r.Kind {
			return nil, fmt.Errorf("%w: cannot mix %q targets into a purge of %q", ErrInvalid, kindByCacheKind[t.Kind], r.Kind)
		}
		t.Soft = r.Soft
		all[i] = t
	}
	return all, nil
}

// fingerprint hashes the content of the request, without the actor. It detects an idempotency key that
// is reused for a different request.
func (r *Request) fingerprint() (sum [16]byte) {
	var names []string
	host := ""
	for i := range r.Targets {
		names = append(names, r.Targets[i].String())
		if r.Kind == Group {
			host = r.Targets[i].Host
		}
	}
	b, err := json.Marshal([]any{r.Kind, host, names, r.Soft, r.Reason})
	if err != nil {
		panic("purge: cannot encode targets as JSON: " + err.Error())
	}
	whole := sha256.Sum256(b)
	copy(sum[:], whole[:])
	return sum
}

func isPlainText(text string) bool {
	for _, r := range text {
		if r < ' ' || r == 0x7f {
			return false
		}
	}
	return utf8.ValidString(text)
}
