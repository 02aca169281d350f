package cache

// compress_store.go runs the jobs of the compression queue, streaming from the store into the store.

import (
	"errors"
	"io"

	"edgecdn/cache/compress"
	"edgecdn/cache/policy"
	"edgecdn/cache/store"
	"edgecdn/route"
)

var errGone = errors.New("cache: the response has been replaced or removed")

func (c *Cache) runCompression(job compress.Job) {
	if err := c.makeCoded(job); err != nil && c.background.Err() == nil {
		c.stats.EncodingsFailed.Add(1)
		c.log.Debug("cache: compression failed", "key", job.Key, "coding", route.Codings[job.Coding], "err", err)
	}
}

// makeCoded encodes a body and stores the result. Where there is no gain an empty
// body is stored instead, which says so for as long as the response is there.
func (c *Cache) makeCoded(e compress.Job) error {
	source, _ := c.openLive(e.Key)
	if source == nil {
		return nil // gone
	}
	defer source.Close()
	p, length := source.Value().(*policy.Response), source.Meta().Length
	if p.Salt() != e.Salt || !p.Negotiable() || length > compress.BodyMax {
		return nil // replaced
	}
	key := c.store.Hasher().Key(string(appendCoded([]byte(e.Key), p, e.Coding)))
	if there, err := c.store.Bring(key); err == nil {
		there.Close()
		return nil
	}
	// Order, instants and what a purge can name are the response's own. It has no end
	// of its own, as a response that is freshened lasts longer: what leads to it ends.
	meta := *source.Meta()
	meta.KeepUntil = endless
	meta.Header = p.Part().Encode()
	n, err := c.storeCoded(e, key, meta, source)
	switch {
	case errors.Is(err, errGone):
		return nil
	case errors.Is(err, compress.ErrNoGain):
		c.stats.EncodingsVain.Add(1)
		return c.storeEmpty(key, meta)
	case err != nil:
		return err
	}
	c.stats.Encoded.Add(1)
	c.stats.EncodedSaved.Add(uint64(length - n))
	return nil
}

// storeCoded streams the body of source through an encoder into the store.
func (c *Cache) storeCoded(e compress.Job, key store.Key, meta store.Meta, source *store.Stored) (int64, error) {
	length := meta.Length
	meta.Length = -1
	writer, err := c.store.Create(key, meta)
	if err != nil {
		return 0, err
	}
	defer writer.Abort()
	if meta.Length, err = compress.Body(c.background, writer, io.NewSectionReader(source, 0, length), e.Coding); err != nil {
		return 0, err
	}
	if !c.leadsTo(e) { // nobody would find it
		return 0, errGone
	}
	stored, err := writer.Commit(meta)
	if err != nil {
		return 0, err
	}
	stored.Close()
	return meta.Length, nil
}

// leadsTo says whether the response that a coded body belongs to is still there.
func (c *Cache) leadsTo(e compress.Job) bool {
	source := c.open(e.Key)
	if source == nil {
		return false
	}
	defer source.Close()
	return source.Value().(*policy.Response).Salt() == e.Salt
}

// storeEmpty notes that there is nothing to gain.
func (c *Cache) storeEmpty(key store.Key, meta store.Meta) error {
	meta.Length = 0
	writer, err := c.store.Create(key, meta)
	if err != nil {
		return err
	}
	defer writer.Abort()
	stored, err := writer.Commit(meta)
	if err != nil {
		return err
	}
	stored.Close()
	return nil
}
