package cache

// conversions.go queues, runs and explains the jobs that convert images. copies.go stores their results.

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/compress"
	"edgecdn/cache/images"
	"edgecdn/cache/policy"
	"edgecdn/internal/buffers"
	"edgecdn/internal/unit"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// conversionWarningInterval is the least time between two warnings of failed conversions.
const conversionWarningInterval = 10 * time.Second

// Converter makes the copies of images, as images.Pool does.
type Converter interface {
	// Convert writes a copy to w and returns its size. An error other than an images.Verdict is temporary.
	Convert(ctx context.Context, w io.Writer, source *io.SectionReader, recipe *route.Recipe) (int64, error)
}

// ImageStats counts conversions.
type ImageStats struct {
	// The results of jobs.
	Converted, Received, NoGain, Unfit, LowMemory, Failed, Dropped atomic.Uint64

	Saved     atomic.Uint64 `metric:"edge_images_saved_bytes_total" help:"Bytes saved, counted once per copy."`
	Originals atomic.Uint64 `metric:"edge_images_originals_total" help:"Originals sent for a missing copy."`

	NotReceived atomic.Uint64 `metric:"edge_images_not_received_total" help:"Copies that the owner did not supply when it was asked."`
}

// conversions is the cache's state for images.
type conversions struct {
	Converter
	// queue has the jobs for this node's visitors and preloads. A job that gets no copy from an owner waits for workers,
	// as the requests of other nodes do. No job in workers waits for another node, so two nodes cannot block each other.
	queue, workers *compress.Queue
	owners         ImageOwners // nil without a cluster
	stats          ImageStats
	// failures has recent temporary failures for Explain, by the hash of the copy's key.
	failures [256]atomic.Pointer[conversionFailure]
	warnedAt atomic.Pointer[time.Time]
}

type conversionFailure struct {
	hash uint64
	err  error
}

func (c *conversions) failureSlot(hash uint64) *atomic.Pointer[conversionFailure] {
	return &c.failures[hash%uint64(len(c.failures))]
}

// mayWarn reports true at most once in conversionWarningInterval.
func (c *conversions) mayWarn() bool {
	last := c.warnedAt.Load()
	isDue := last == nil || time.Since(*last) >= conversionWarningInterval
	return isDue && c.warnedAt.CompareAndSwap(last, new(time.Now()))
}

// conversionJob returns the job that converts p by recipe, and the hash of the copy's key. r.KeyBuffer must hold
// p's key. The job points into that buffer, so it is valid only until the buffer changes.
func (cs *copies) conversionJob(r *message.Request, p *policy.Response, recipe *route.Recipe) (compress.Job, uint64) {
	key := cs.copyKey(r, p, recipe.Name)
	return compress.Job{
		Key: buffers.UnsafeString(r.KeyBuffer), Salt: p.Salt(), CopyKey: key.Text, Recipe: recipe, Host: r.Route.Host,
		Origin: r.Route.Origin, MayAskOwner: mayAskOwner(r),
	}, key.Hash.Lo
}

// queueConversion queues the job for a copy of p, whose key is in r.KeyBuffer.
func (cs *copies) queueConversion(r *message.Request, p *policy.Response, recipe *route.Recipe, now int64) {
	job, hash := cs.conversionJob(r, p, recipe)
	if !cs.images.queue.Add(job, hash, now) {
		cs.images.stats.Dropped.Add(1)
	}
}

// convertPreloaded makes the copies of p that pages can ask for, one after another. p is stored under key.
func (cs *copies) convertPreloaded(
	ctx context.Context, r *message.Request, key string, p *policy.Response,
) (count ImageCopies) {
	for _, recipe := range p.PreloadedRecipes(r) {
		r.KeyBuffer = append(r.KeyBuffer[:0], key...)
		job, hash := cs.conversionJob(r, p, recipe)
		job.Preload = true
		cs.images.queue.Run(ctx, job, hash)
		if ctx.Err() != nil {
			break
		}
		stored, _ := cs.objects.current(cs.objects.key(job.CopyKey))
		if stored == nil {
			count.Missing++
			continue
		}
		if isVerdict := stored.Meta().Length == 0; !isVerdict {
			count.Stored++
		}
		stored.Close()
	}
	return count
}

// obtainCopy runs a job of the queue.
func (cs *copies) obtainCopy(ctx context.Context, job compress.Job) {
	if !cs.receiveCopy(ctx, job) {
		cs.awaitConversion(ctx, job)
	}
}

// awaitConversion has this node convert an image, once for all concurrent callers.
func (cs *copies) awaitConversion(ctx context.Context, job compress.Job) {
	cs.images.workers.Run(ctx, job, cs.objects.key(job.CopyKey).Hash.Lo)
}

// convertStored runs a job of the workers, and counts its result.
func (cs *copies) convertStored(ctx context.Context, job compress.Job) {
	if cs.retired.Load() {
		return
	}
	saved, err := cs.storeCopy(job, func(w io.Writer, source *io.SectionReader) (int64, error) {
		return cs.images.Convert(ctx, w, source, job.Recipe)
	})
	stats := &cs.images.stats
	switch verdict, isFinal := errors.AsType[images.Verdict](err); {
	case err == nil:
		stats.Converted.Add(1)
		stats.Saved.Add(uint64(saved))
	case verdict == images.NoGain:
		stats.NoGain.Add(1)
	case isFinal:
		stats.Unfit.Add(1)
	case isCopyUnneeded(err) || ctx.Err() != nil || cs.retired.Load():
	case errors.Is(err, images.ErrLowMemory):
		stats.LowMemory.Add(1)
		cs.recordFailedConversion(job, err)
	default:
		stats.Failed.Add(1)
		cs.recordFailedConversion(job, err)
	}
}

// recordFailedConversion keeps a job from being repeated soon, and tells the operator.
func (cs *copies) recordFailedConversion(job compress.Job, err error) {
	hash := cs.objects.key(job.CopyKey).Hash.Lo
	cs.images.failureSlot(hash).Store(&conversionFailure{hash, err})
	cs.images.queue.Pause(hash, time.Now().UnixNano())
	if !cs.images.mayWarn() {
		return
	}
	url, _, _ := strings.Cut(job.Key, "\n")
	url, _, _ = strings.Cut(url, "?") // the rest of a key may have signatures and cookies
	cs.log.Warn("cache: an image was not converted", "url", url, "copy", job.Recipe.String(), "err", err)
}

// explainImage returns "" unless the route converts images, and the response under key may be one. A request without
// Accept stands for a browser's.
func (cs *copies) explainImage(r *message.Request, key string, original *peekResult) string {
	p := original.resp
	if !r.Route.ConvertsImages() || !p.MayBeImage(r) {
		return ""
	}
	conds := policy.ParseConditions(r.Fields)
	conds.Negotiate(r, p, original.length)
	recipe := conds.Recipe
	if _, hasAccept := r.Field("accept"); !hasAccept {
		recipe = p.SuitRecipe(r.Route.ImageRecipe(true, cachekey.ImageBounds(r)))
	}
	switch why := p.WhyNotConverted(r); {
	case why != "":
		return "unchanged: " + why
	case !policy.HasImageSize(original.length):
		return "unchanged: it is under 1 KiB or over 32 MiB"
	case !p.IsImage():
		return "unchanged until it is revalidated: it was stored with other settings for cache.images; purge it"
	case cachekey.LeavesWidthToOrigin(r):
		return "the origin gets the width, because the query also has a signature, a height or a crop; " +
			cs.describeCopy(r, key, original, recipe)
	}
	return cs.describeCopy(r, key, original, recipe)
}

// describeCopy names the recipe, which may be nil, and the state of its copy.
func (cs *copies) describeCopy(r *message.Request, key string, original *peekResult, recipe *route.Recipe) string {
	if recipe == nil {
		return "unchanged: this request asks for no other format or width"
	}
	_, copyKey := appendCopyKey([]byte(key), r, original.resp, recipe.Name)
	return recipe.String() + ": " + cs.describeCopyState(string(copyKey), original.length)
}

func (cs *copies) describeCopyState(key string, originalBytes int64) string {
	hashed := cs.objects.key(key)
	if stored, _ := cs.objects.current(hashed); stored != nil {
		defer stored.Close()
		if length := stored.Meta().Length; length > 0 {
			return unit.Bytes(length).Approximate() + " of " + unit.Bytes(originalBytes).Approximate()
		}
		verdict := images.Verdict(stored.Value().(*policy.Response).ImageVerdict())
		return "the original is sent, because " + verdict.Error()
	}
	if last := cs.images.failureSlot(hashed.Hash.Lo).Load(); last != nil && last.hash == hashed.Hash.Lo {
		return "not made yet; the last attempt failed: " + last.err.Error()
	}
	return "not made yet"
}
