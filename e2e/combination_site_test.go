package e2e

// The model of the combination test: sites, their resources, and the rights needed to read them.

import (
	"crypto/tls"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"go.yaml.in/yaml/v4"
)

// dice is the source of the generator's random choices.
type dice struct{ *rand.Rand }

// newDice returns an independent random sequence for each purpose, so that a new feature does not
// change which other features a seed selects.
func newDice(seed uint64, purpose ...any) dice {
	return dice{rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE(fmt.Appendln(nil, purpose...)))))}
}

func (d dice) withPercentChance(p int) bool { return d.IntN(100) < p }

func oneOf[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// yamlBlock is a part of the configuration file.
type yamlBlock map[string]any

// add merges keys in YAML's flow style into the block. Lists grow, scalars are replaced.
func (b yamlBlock) add(format string, args ...any) yamlBlock {
	text := "{" + fmt.Sprintf(format, args...) + "}"
	var more map[string]any
	if err := yaml.Unmarshal([]byte(text), &more); err != nil {
		panic(fmt.Sprint(text, ": ", err))
	}
	b.merge(more)
	return b
}

func (b yamlBlock) merge(more map[string]any) {
	for key, value := range more {
		switch old := b[key].(type) {
		case map[string]any:
			yamlBlock(old).merge(value.(map[string]any))
		case []any:
			b[key] = append(old, value.([]any)...)
		default:
			b[key] = value
		}
	}
}

// rights is a set of credentials.
type rights uint8

const (
	passwordRight rights = 1 << iota
	signatureRight
	loginRight
	addressRight
	certificateRight
	unobtainableRight // no visitor has this one

	inheritedRights = passwordRight | signatureRight | loginRight // inner routes inherit these checks
	allRights       = inheritedRights | addressRight | certificateRight
)

func (r rights) include(other rights) bool { return r&other == other }

// backend is a set of the kinds of origin that a site can have.
type backend uint8

const (
	onApplication backend = 1 << iota
	onBucket
	onDirectory
	onPublished

	onServer = onApplication | onBucket
	onOrigin = onServer | onDirectory
	onAny    = onOrigin | onPublished
)

// comboRequest is a request as a visitor sends it or as an origin receives it.
type comboRequest struct {
	method, host, path, query, body string
	header                          http.Header
}

func (r *comboRequest) target() string {
	if r.query == "" {
		return r.path
	}
	return r.path + "?" + r.query
}

func (r *comboRequest) addQuery(parameter string) {
	if r.query != "" {
		r.query += "&"
	}
	r.query += parameter
}

// comboResource is a file, or a page of an application. Only path is required.
type comboResource struct {
	path    string   // percent-decoded
	aliases []string // other paths that must serve it
	size    int      // roughly, in bytes
	header  []string // response headers: name, value, ...; the default TTL is an hour
	status  int      // response status, if it is not a success

	requiredRights   rights // in addition to the site's
	variantRights    rights // also needed if reads returns a variant
	skipsAccessCheck bool   // exempt from the site's check

	// reads returns the part of a request that the response depends on: its variant.
	reads func(*comboRequest) string
	// requireExactVariant makes the oracle check that the response's variant equals the result of
	// calling reads on the visitor's original request.
	requireExactVariant bool
	// expectedVariant, if set, returns the variant that the response must contain. Use it instead of
	// requireExactVariant when edge modifies the request before the origin passes it to reads.
	expectedVariant func(*comboVisit) string
	// shouldFail reports whether the application responds to a request with failStatus instead.
	shouldFail func(*comboRequest) bool
	failStatus int
	failHeader []string // name, value, ...; if nil, the error is private
	// prepareRequest modifies a visitor's request, which starts as a GET.
	prepareRequest func(dice, *comboVisit)
	// respond replaces the application's usual way to send the document.
	respond func(http.ResponseWriter, *http.Request, *comboDocument)

	// probes are sent in several orders. beforeProbes, if set, runs first.
	probes       []comboProbe
	beforeProbes func(*comboScenario)

	unstorable  bool // each request must reach the origin exactly once (check 4)
	isImage     bool // a JPEG file, of which edge may send converted copies
	looksStatic bool // looks like a static file, so edge may refetch it without cookies
	mayOverload bool // its origin may be full
	mayAbort    bool // the response may be aborted, if the client can detect it
}

// comboSite is one host of a generated configuration, with origins of its own.
type comboSite struct {
	originVersions string // of HTTP; the seed decides if it is empty

	round    *comboRound
	name     string
	backend  backend
	features []string

	host, origin    yamlBlock
	otherHosts      []yamlBlock // additional entries of hosts
	origins         map[string]yamlBlock
	changesByReload [][]func() // the changes of each reload between rounds of probes
	resources       []*comboResource

	hostRights          rights              // for the whole host
	aliasPrefixes       []string            // prefixes that a rewrite removes
	originFolder        string              // the origin's folder to which the host is mapped
	rewritePrefix       string              // the folder, if a rewrite adds it
	directory           string              // holds the files, if the origin is not a server
	normalisePath       func(string) string // the server's path normalisation
	forwardAuthSettings string              // the value of access.ask
	affinityCookie      string              // the valid affinity cookie, as name=value

	certificate *tls.Certificate // a client certificate that client_ca accepts

	contentMu sync.Mutex   // held while the content is changed and purged
	version   atomic.Int64 // of the content
}

func (s *comboSite) hostname() string {
	if s.hasFeature("previews") {
		return "branch." + s.name + ".test"
	}
	return s.name + ".test"
}

func (s *comboSite) hasFeature(feature string) bool { return slices.Contains(s.features, feature) }

// recordFeature records a chosen feature, for the failure report and the coverage check.
func (s *comboSite) recordFeature(feature string) {
	s.features = append(s.features, feature)
	s.round.coverage.get(feature).Add(1)
}

func (s *comboSite) serve(resources ...comboResource) {
	for _, r := range resources {
		s.resources = append(s.resources, &r)
	}
}

// configurePath applies settings to a path pattern, by a route or by a rule.
func (s *comboSite) configurePath(byRule bool, pattern, settings string) {
	if byRule {
		s.host.add(`rules: [{when: {path: [%q]}, %s}]`, pattern, settings)
	} else {
		s.host.add(`routes: [{path: %q, %s}]`, pattern, settings)
	}
}

// requiredRights returns the credentials that a visitor needs to read a resource.
func (s *comboSite) requiredRights(r *comboResource) rights {
	if r.skipsAccessCheck {
		return 0
	}
	return s.hostRights | r.requiredRights
}

// addOrigin configures another origin and returns its name.
func (s *comboSite) addOrigin(role string, settings yamlBlock) string {
	s.origins[s.name+"-"+role] = settings
	return s.name + "-" + role
}

func newComboSite(round *comboRound, name string, on backend) *comboSite {
	s := &comboSite{round: round, name: name, backend: on, origins: map[string]yamlBlock{}}
	s.host = yamlBlock{}.add(`names: [%s]`, s.hostname())
	return s
}

// newApplicationSite returns a site with an application, and no resources or other settings.
func newApplicationSite(r *comboRound, name string) *comboSite {
	return newApplicationSiteOver(r, name, "")
}

// newApplicationSiteOver is newApplicationSite for an origin with the given versions of HTTP.
func newApplicationSiteOver(r *comboRound, name, versions string) *comboSite {
	s := newComboSite(r, name, onApplication)
	s.originVersions = versions
	s.normalisePath = pathNormalisers[0].read
	s.origin = s.startServer(newDice(r.seed, s.name), s.serveResource)
	s.host.add(`origin: %s`, s.addOrigin("web", s.origin))
	return s
}

func generateSite(round *comboRound, number int) *comboSite {
	backends := []backend{onApplication, onDirectory, onApplication, onPublished, onApplication, onBucket, onApplication, onApplication}
	s := newComboSite(round, fmt.Sprintf("site%02d", number), backends[number%len(backends)])
	for _, f := range comboFeatures {
		if d := newDice(round.seed, s.name, f.name); f.on&s.backend != 0 && d.withPercentChance(f.percent) {
			s.recordFeature(f.name)
			f.apply(d, s)
		}
	}
	return s
}
