package historyindex

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/kvorum/kvorum/replica/archive"
)

const (
	// parallelReads is the number of objects that are fetched at once, which hides the latency of a
	// bucket.
	parallelReads = 8
	// replayFactor is how much faster a Reader decodes bytes than a replay applies them, at least.
	replayFactor = 16
	// minAllowanceBytes is what a Reader may fetch, however small the archive is.
	minAllowanceBytes = 256 << 20
)

// objectCache fetches the objects of one Reader, and keeps a window's worth of them.
type objectCache struct {
	from                archive.Store
	bodies              map[archive.IndexObject][]byte
	sizeBytes, maxBytes int64
	// allowanceBytes is what the Reader may still fetch.
	allowanceBytes int64
}

func newObjectCache(s Source) objectCache {
	return objectCache{
		from: s.Archive, bodies: make(map[archive.IndexObject][]byte),
		maxBytes:       s.Limits.WindowBytes,
		allowanceBytes: max(replayFactor*replayBytes(s.History), minAllowanceBytes),
	}
}

// each visits the bodies of objects in order. Any error is ErrUnusable.
func (c *objectCache) each(
	ctx context.Context, objects []archive.IndexObject, visit func(i int, body []byte) error,
) error {
	for first := 0; first < len(objects); first += parallelReads {
		group := objects[first:min(first+parallelReads, len(objects))]
		bodies, err := c.fetch(ctx, group)
		for i := 0; err == nil && i < len(group); i++ {
			err = visit(first+i, bodies[i])
		}
		if err != nil {
			return fmt.Errorf("%w: %w", ErrUnusable, err)
		}
	}
	return nil
}

// visit is like each, for one object.
func (c *objectCache) visit(
	ctx context.Context, o archive.IndexObject, visit func(body []byte) error,
) error {
	return c.each(ctx, []archive.IndexObject{o},
		func(_ int, body []byte) error { return visit(body) })
}

// fetch returns the bodies of objects, and reads those that it lacks concurrently.
func (c *objectCache) fetch(ctx context.Context, objects []archive.IndexObject) ([][]byte, error) {
	bodies, errs := make([][]byte, len(objects)), make([]error, len(objects))
	var reads sync.WaitGroup
	for i, o := range objects {
		bodies[i] = c.bodies[o]
		if bodies[i] == nil {
			reads.Go(func() { bodies[i], errs[i] = o.Read(ctx, c.from) })
		}
	}
	reads.Wait()
	for i, o := range objects {
		if errs[i] != nil {
			return nil, errs[i]
		}
		c.keep(o, bodies[i])
		if err := c.charge(int64(len(bodies[i]))); err != nil {
			return nil, err
		}
	}
	return bodies, context.Cause(ctx)
}

func (c *objectCache) keep(o archive.IndexObject, body []byte) {
	if c.bodies[o] != nil {
		return
	}
	c.sizeBytes += int64(len(body))
	if c.sizeBytes > c.maxBytes {
		clear(c.bodies)
		c.sizeBytes = int64(len(body))
	}
	c.bodies[o] = body
}

// charge counts bytes that the Reader decodes. A long list of changes needs many passes over the
// parts, which are sorted by key, and may cost more than a replay.
func (c *objectCache) charge(sizeBytes int64) error {
	c.allowanceBytes -= sizeBytes
	if c.allowanceBytes < 0 {
		return errTooCostly
	}
	return nil
}

var errTooCostly = errors.New("a replay is faster")
