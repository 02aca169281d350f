package cache

// peer_images.go lets a PoP convert each copy of an image once. A node's job asks the URL's owner for the copy, and
// converts the image itself only if that fails.
//
// A copy depends only on the original's bytes and the recipe, and a request names both. So the nodes need not agree on
// headers, settings or purges. The owner fetches nothing for a request, and the other node stores the copy like its own.

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"strings"

	"github.com/zeebo/xxh3"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/compress"
	"edgecdn/cache/images"
	"edgecdn/cache/policy"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// Most jobs of a node in a cluster wait for an owner. So for each of its workers, the node runs jobsPerImageWorker jobs,
// of which one host gets hostJobsPerImageWorker.
const hostJobsPerImageWorker, jobsPerImageWorker = 4, 16

// ImageOwners gets copies of images from the other nodes of the PoP.
type ImageOwners interface {
	// ImageOwner returns the node to ask for the copies of a URL, given its OwnerHash, or "" for none.
	ImageOwner(origin string, hash uint64) string
	// FetchImageCopy waits a limited time for the node's copy.
	FetchImageCopy(ctx context.Context, node string, q *ImageCopyRequest) (*ImageCopy, error)
}

// ImageCopyRequest asks another node for a copy of an image.
type ImageCopyRequest struct {
	Host string `json:"host"` // the configured host, in whose turn the job runs
	// Key says where to look for the original, and SHA256 proves that the bytes there are the same.
	Key    []byte `json:"key"`
	SHA256 []byte `json:"sha256"`
	// ContentKey is the key of a published file's copy, which is the same on all nodes.
	ContentKey string        `json:"content_key,omitempty"`
	Recipe     *route.Recipe `json:"recipe"`
}

// ImageCopy is a copy on its way between nodes. Its Body must be closed.
type ImageCopy struct {
	Body   io.ReadCloser
	Length int64
	// Verdict is the images.Verdict of a copy whose Length is 0.
	Verdict uint8
}

var (
	errUnknownRecipe = errors.New("cache: the recipe is not known")
	errOtherOriginal = errors.New("cache: the original is not stored, or has other bytes")
	errNoImageCopy   = errors.New("cache: the copy was not made, or not kept")
)

// mayAskOwner reports whether the key of r's image may be sent to another node.
func mayAskOwner(r *message.Request) bool {
	_, authorized := r.Field("authorization")
	return !r.Route.NoShare && !authorized
}

// receiveCopy stores the owner's copy for a job. It reports false if this node must convert the image.
func (cs *copies) receiveCopy(ctx context.Context, job compress.Job) bool {
	owners := cs.images.owners
	if owners == nil || !job.MayAskOwner || cs.retired.Load() {
		return false
	}
	url, _, _ := strings.Cut(job.Key, "\n")
	node := owners.ImageOwner(job.Origin, xxh3.HashString(url))
	if node == "" {
		return false
	}
	_, err := cs.storeCopy(job, func(w io.Writer, original *io.SectionReader) (int64, error) {
		return fetchImageCopy(ctx, owners, node, job, w, original)
	})
	switch _, isVerdict := errors.AsType[images.Verdict](err); {
	case err == nil || isVerdict:
		cs.images.stats.Received.Add(1)
	case !isCopyUnneeded(err) && ctx.Err() == nil:
		cs.images.stats.NotReceived.Add(1)
		cs.log.Debug("cache: no copy of an image from its owner", "node", node, "host", job.Host, "err", err)
		return false
	}
	return true
}

// fetchImageCopy is an encoder that writes a node's copy to w. It does not look at the copy's bytes.
func fetchImageCopy(
	ctx context.Context, owners ImageOwners, node string, job compress.Job, w io.Writer, original *io.SectionReader,
) (int64, error) {
	sum, err := sha256Of(original)
	if err != nil {
		return 0, err
	}
	q := &ImageCopyRequest{Host: job.Host, Key: []byte(job.Key), SHA256: sum, Recipe: job.Recipe}
	if strings.HasPrefix(job.CopyKey, contentKeyPrefix) {
		q.ContentKey = job.CopyKey
	}
	copied, err := owners.FetchImageCopy(ctx, node, q)
	if err != nil {
		return 0, err
	}
	defer func() { _ = copied.Body.Close() }()
	switch verdict := images.Verdict(copied.Verdict); {
	case copied.Length > 0 && copied.Length < original.Size():
		return io.CopyN(w, copied.Body, copied.Length)
	case copied.Length == 0 && verdict.HoldsOnEveryNode():
		return 0, verdict
	}
	return 0, errPeerUnusable
}

// OpenImageCopy returns a copy for another node. If the copy is missing, OpenImageCopy converts the image first. The
// caller must limit the number of concurrent calls.
func (c *Cache) OpenImageCopy(ctx context.Context, q *ImageCopyRequest) (*ImageCopy, error) {
	cs := &c.copies
	job, err := cs.jobForPeer(q)
	if err != nil {
		return nil, err
	}
	stored := cs.objects.openSource(job.CopyKey)
	if stored == nil {
		cs.awaitConversion(ctx, job)
		stored = cs.objects.openSource(job.CopyKey)
	}
	if stored == nil {
		return nil, errNoImageCopy
	}
	copied := &ImageCopy{Length: stored.Meta().Length}
	copied.Body = storedBody{io.NewSectionReader(stored, 0, copied.Length), stored.Close}
	if copied.Length == 0 {
		copied.Verdict = stored.Value().(*policy.Response).ImageVerdict()
	}
	return copied, nil
}

// jobForPeer returns the job that makes q's copy from this node's original, if that has the same bytes.
func (cs *copies) jobForPeer(q *ImageCopyRequest) (compress.Job, error) {
	if q.Recipe == nil || !q.Recipe.IsKnown() {
		return compress.Job{}, errUnknownRecipe
	}
	if cs.retired.Load() {
		return compress.Job{}, errNoImageCopy
	}
	key := cachekey.ReplaceVariantSalt(string(q.Key), cs.objects.markerSalt)
	original, _ := cs.objects.openUnpurged(key, cs.objects.openSource)
	if original == nil {
		return compress.Job{}, errOtherOriginal
	}
	defer original.Close()
	p, length := original.Value().(*policy.Response), original.Meta().Length
	if !p.IsImage() || !policy.HasImageSize(length) {
		return compress.Job{}, errOtherOriginal
	}
	sum, err := sha256Of(io.NewSectionReader(original, 0, length))
	if err != nil || string(sum) != string(q.SHA256) {
		return compress.Job{}, errOtherOriginal
	}
	job := compress.Job{Key: key, Salt: strings.Clone(p.Salt()), Recipe: q.Recipe, Host: q.Host}
	job.CopyKey = string(appendCopySuffix([]byte(key), p, q.Recipe.Name))
	if strings.HasPrefix(q.ContentKey, contentKeyPrefix) {
		job.CopyKey = q.ContentKey
	}
	return job, nil
}

func sha256Of(body io.Reader) ([]byte, error) {
	hash := sha256.New()
	_, err := io.Copy(hash, body)
	return hash.Sum(nil), err
}

// storedBody reads a stored object, which Close closes.
type storedBody struct {
	io.Reader
	close func()
}

func (b storedBody) Close() error {
	b.close()
	return nil
}
