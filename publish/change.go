package publish

// change.go coordinates a change. The coordinator takes no lock: if the head moves in the meantime, it
// rebuilds the change on the new state.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"

	"edgecdn/internal/wait"
	"edgecdn/publish/rules"
)

// Action is a kind of change.
type Action string

// The actions.
const (
	Publish  Action = "publish"  // make Files the live version
	Rollback Action = "rollback" // make an earlier version live
	Forget   Action = "forget"   // drop all but the live version
	Remove   Action = "remove"   // drop all versions
)

// The default and maximum time that a publish waits for the nodes to copy its files.
const (
	TimeoutDefault = 2 * time.Minute
	TimeoutMax     = time.Hour
)

const (
	attemptsMax   = 32
	verifyTimeout = 15 * time.Second
)

// Change is a request to change a site.
type Change struct {
	Action Action
	Actor  string
	Host   string // the name by which the user addressed the site
	// Files must have been uploaded. With Path they replace only that file or directory of
	// the live version, and their paths include it.
	Files []File
	Path  string
	// TopFolder is copied from Listing.TopFolder.
	TopFolder string
	// SPA serves index.html for unknown pages.
	SPA bool
	// To is a prefix of the version ID to roll back to; "" means the previous version.
	To string
	// Forget makes a publish or rollback also drop all other versions.
	Forget bool
	// Without lists nodes to take out of DNS instead of waiting for them.
	Without []string
	Timeout time.Duration
	// Allowance applies if some of Files are new.
	Allowance Allowance

	hashes []Hash // distinct hashes of Files
	// Side effects of earlier attempts, reported in the error if the last one fails.
	committed           bool
	nodesRemovedFromDNS []string

	rules *rules.Set // rules of the version being published
}

func (c *Change) dropsOldVersions() bool { return c.Forget || c.Action == Forget || c.Action == Remove }

// Receipt is the result of a change that went live.
type Receipt struct {
	Host    string   `json:"host"`
	Version *Version `json:"version,omitempty"` // The live version. Absent after a removal.
	// Files of earlier versions that are still served.
	Retained      int       `json:"retained"`
	RetainedUntil time.Time `json:"retained_until,omitzero"`
	// No node is pending.
	Converged bool         `json:"converged"`
	Nodes     []NodeResult `json:"nodes"`
	Note      string       `json:"note,omitempty"`
	// When a preview is deleted. Other sites have none.
	Expires time.Time `json:"expires,omitzero"`
	// The ID of the preload that converts the new images of a publish, if there are any.
	ImagePreload string `json:"image_preload,omitempty"`
	Omitted
	rules.Report
}

// NodeResult reports whether a node has applied a change.
type NodeResult struct {
	Name   string `json:"name"`
	State  string `json:"state" jsonschema:"enum=applied,enum=pending,enum=away"`
	Detail string `json:"detail,omitempty"`
}

// States of a node in a receipt.
const (
	Applied = "applied" // it serves the change, also after a restart
	Pending = "pending" // it may have clients, and has not confirmed the change
	Away    = "away"    // it is down or out of DNS, and has not confirmed the change
)

var (
	errConflict    = errors.New("too many concurrent changes of this site: try again")
	errInterrupted = failure{ErrUnavailable, "it is stopping or restarting, or the client has disconnected: run the command again"}
)

// Change applies a change on all nodes. After an error nothing has changed, unless the error message
// states otherwise.
func (s *Site) Change(ctx context.Context, c Change) (Receipt, error) {
	s.sites.awaitCluster(ctx)
	c.Host = canonicalHost(c.Host)
	if err := s.checkChange(&c); err != nil {
		return Receipt{}, err
	}
	if err := s.checkShareOfChange(&c); err != nil {
		return Receipt{}, err
	}
	c.hashes = hashesOf(c.Files)
	defer s.holdFiles(&c)()
	s.verifyReusedBlobs(ctx, c.hashes)
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.Timeout, TimeoutDefault))
	defer cancel()
	receipt, err := s.attemptChange(ctx, &c)
	for n := 1; err == errConflict && n < attemptsMax; n++ {
		receipt, err = s.attemptChange(ctx, &c)
	}
	if err != nil && c.committed {
		err = fmt.Errorf("%w\nThe %s was applied, but a concurrent change then replaced the live version: edge publish --list shows the stored versions", err, c.Action)
	}
	if err != nil && len(c.nodesRemovedFromDNS) > 0 {
		err = fmt.Errorf("%w\nRemoved from DNS until you run edge nodes in: %s", err, strings.Join(c.nodesRemovedFromDNS, ", "))
	}
	return receipt, err
}

// verifyReusedBlobs verifies the already stored files of a publish, so that the publish replaces
// damaged ones. Files not verified within verifyTimeout are still checked when they are read.
func (s *Site) verifyReusedBlobs(ctx context.Context, hashes []Hash) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	s.blobs.verifyAll(ctx, hashes)
}

// awaitCluster gives a node that has just started a moment to find its cluster.
func (s *Sites) awaitCluster(ctx context.Context) {
	<-s.joinDone
	for s.node.Cluster != nil && s.node.Cluster.Searching() && time.Since(s.openedAt) < 2*joinTimeout && wait.For(ctx, pollInterval) {
	}
}

// holdFiles keeps the files of a change on disk until release is called.
func (s *Site) holdFiles(c *Change) (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changesInProgress[c] = true
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.changesInProgress, c)
	}
}

func (s *Site) checkChange(c *Change) error {
	peers := s.sites.peers()
	for _, name := range c.Without {
		if name == s.sites.node.Name {
			return fail(ErrInvalid, "%s is the node that received this request: to continue without it, use another node", name)
		}
		if !slices.ContainsFunc(peers, func(p Peer) bool { return p.Name == name }) {
			return fail(ErrInvalid, "no node is named %.80q: edge nodes lists all nodes", name)
		}
	}
	if s.sites.isolated() {
		return fail(ErrUnavailable, "this node has not joined its cluster yet: use another node")
	}
	_, err := s.sites.getOrCreateSite(s.name)
	return err
}

// isolated reports whether the node is configured for a cluster but has not found any peer yet.
func (s *Sites) isolated() bool {
	return s.node.Cluster != nil && s.node.Cluster.Searching() && len(s.peers()) == 0
}

func (s *Site) attemptChange(ctx context.Context, c *Change) (Receipt, error) {
	base, err := s.catchUp(ctx)
	lost := errors.Is(err, ErrNotFound) && !slices.ContainsFunc(s.sites.peers(), func(p Peer) bool {
		return !p.Reachable && !p.OutOfService && !slices.Contains(c.Without, p.Name) // this peer may have the state
	})
	if err != nil && (!lost || c.Path != "") { // a path must not be added to an outdated version
		return Receipt{}, fail(ErrUnavailable, "cannot read the site's versions: %v", err)
	}
	next, err := s.buildSnapshot(base, c)
	if err == nil && c.Action == Publish {
		c.rules, err = s.loadRules(ctx, next.live())
	}
	if err != nil {
		return Receipt{}, err
	}
	r := rollout{Site: s, change: c, nextState: next}
	if err = r.stageAll(ctx); err == nil {
		err = r.commit(base.head)
	}
	if err != nil && errors.Is(ctx.Err(), context.Canceled) { // no other node is at fault
		err = s.annotateWithNodeName(errInterrupted)
	}
	ctx = context.WithoutCancel(ctx) // notify the other nodes even if the client has left
	if err != nil {
		r.abort(ctx)
		if s.hasStateAfter(base.head) {
			return Receipt{}, errConflict
		}
		return Receipt{}, s.annotateWithLiveVersion(err)
	}
	nodes := r.applyAll(ctx)
	now, _ := s.catchUp(ctx)
	if now.liveID() != next.liveID() && !slices.Contains(now.Ancestors, next.head.State) { // a concurrent change won
		if c.Action == Forget && now.History.Floor < next.head.Time { // and was merged with this one
			return s.receipt(c, base, now, nodes), nil
		}
		c.To = next.liveID().String() // a retried rollback keeps its target
		return Receipt{}, errConflict
	}
	return s.receipt(c, base, next, nodes), nil
}

// AnnotateError adds this node's name and the version that stays live to an error from MissingHashes,
// Upload or Unpack. ErrInvalid errors are returned unchanged.
func (s *Site) AnnotateError(err error) error {
	if err == nil || errors.Is(err, ErrInvalid) {
		return err
	}
	return s.annotateWithLiveVersion(s.annotateWithNodeName(err))
}

func (s *Site) annotateWithLiveVersion(err error) error {
	if versions := s.currentState.Load().Versions; len(versions) > 0 {
		return fmt.Errorf("version %s stays live: %w", versions[0].ID.Short(), err)
	}
	return fmt.Errorf("nothing was published: %w", err)
}

// buildSnapshot returns the snapshot that results from applying c to base.
func (s *Site) buildSnapshot(base *snapshot, c *Change) (*snapshot, error) {
	if err := s.checkHost(base, c.Host); err != nil {
		return nil, err
	}
	var version Version
	var m *manifest
	var err error
	listed := base
	if s.stateDamaged.Load() || len(base.Versions) == 0 && c.Action == Rollback && c.To != "" {
		listed = s.findCompleteVersions()
	}
	switch {
	case c.Action == Publish:
		version, m, err = s.newVersion(base, c)
	case c.Action == Remove && (s.exists() || s.IsPreview()): // a cleanup job may run after the expiry
	case c.Action == Rollback && len(listed.Versions) > 0:
		if version, err = listed.findVersion(c.To); err == nil {
			err = listed.checkNotForgotten(version.ID)
		}
		m = listed.manifests[version.ID]
	case len(base.Versions) == 0:
		err = fail(ErrInvalid, "nothing is published for %s", s.displayName())
	default:
		version, m = base.Versions[0], base.live()
	}
	if err != nil {
		return nil, err
	}
	next := s.successor(base, c, version, m)
	if listed != base && !c.dropsOldVersions() {
		for _, found := range listed.Versions {
			if !next.hasVersion(found.ID) && len(next.Versions) < keepMax {
				next.addVersion(found, listed.manifests[found.ID], activation{Change: next.head.Time})
			}
		}
	}
	return next, next.seal()
}

func (s *Site) newVersion(base *snapshot, c *Change) (Version, *manifest, error) {
	m, err := newManifest(slices.DeleteFunc(slices.Clone(c.Files), File.isMisplacedConfig), c.SPA)
	err = cmp.Or(err, c.checkTopFolder(base.live()))
	if err == nil && c.Path != "" {
		m, err = base.live().replace(norm.NFC.String(c.Path), m)
	}
	if err != nil {
		return Version{}, nil, err
	}
	if lacking := s.blobs.missingFiles(c.Files); len(lacking) > 0 {
		return Version{}, nil, fail(ErrInvalid, "%q was not uploaded, or has a different size: publish again", lacking[0].Path)
	}
	m.Rules = slices.ContainsFunc(c.Files, File.isRuleFile) || base.live().Rules && slices.ContainsFunc(m.Files, File.isRuleFile)
	version, err := m.toVersion(c.Actor, s.sites.now())
	if len(base.Versions) > 0 {
		if version.Previous = base.Versions[0].ID; version.Previous == version.ID {
			version = base.Versions[0]
		}
	}
	version.Host = c.Host
	if err == nil && s.IsPreview() { // the manifest takes space even if no file is new
		err = s.sites.checkCapacity(int64(len(m.encoded)))
	}
	return version, m, err
}

// replace returns m with the files of part in place of the file or directory at name.
func (m *manifest) replace(name string, part *manifest) (*manifest, error) {
	within := func(f File) bool {
		return f.Path == name || trimCompressionExt(f.Path) == name || strings.HasPrefix(f.Path, name+"/")
	}
	for _, f := range part.Files {
		if !within(f) {
			return nil, fail(ErrInvalid, "%q is not within the path %.200q", f.Path, name)
		}
	}
	return newManifest(append(slices.DeleteFunc(slices.Clone(m.Files), within), part.Files...), m.SPA || part.SPA)
}

func (s *Site) receipt(c *Change, base, v *snapshot, nodes []NodeResult) Receipt {
	r := Receipt{Host: s.displayName(), Retained: len(v.Retained), Nodes: nodes, Expires: s.expires(v)}
	r.Converged = !slices.ContainsFunc(nodes, func(n NodeResult) bool { return n.State == Pending })
	for _, f := range v.Retained {
		if f.Until.After(r.RetainedUntil) {
			r.RetainedUntil = f.Until
		}
	}
	if c.rules != nil {
		r.Report = c.rules.ReportShadowed(v.fileShadowsRule)
	}
	if len(v.Versions) > 0 {
		r.Version, r.Note = new(v.Versions[0]), c.receiptNote(base.live(), v.live())
	}
	return r
}
