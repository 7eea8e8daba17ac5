package witness

import (
	"context"
	"errors"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/archive/place"
	"github.com/kvorum/kvorum/replica/group"
)

// The delays before a throttled write is repeated. The first two add up to more than a second.
const (
	minThrottleDelay = 350 * time.Millisecond
	maxThrottleDelay = 1400 * time.Millisecond
)

// bucket is a backend in an S3-compatible object store. A version is an entity tag.
type bucket struct{ objects *place.Objects }

func (b bucket) get(ctx context.Context, name string) ([]byte, string, error) {
	data, etag, err := b.objects.Get(ctx, name, maxReadBytes)
	return data, etag, bucketError(ctx, err)
}

// swap repeats a write that was throttled, until ctx is done. Some stores allow only one write per
// second to an object.
func (b bucket) swap(ctx context.Context, name, version string, data []byte) (string, error) {
	backoff := wait.Backoff{Min: minThrottleDelay, Max: maxThrottleDelay}
	for {
		etag, err := b.objects.Swap(ctx, name, version, data)
		if !errors.Is(err, place.ErrThrottled) {
			return etag, bucketError(ctx, err)
		}
		if !backoff.Wait(ctx) {
			return "", err
		}
	}
}

func (b bucket) remove(ctx context.Context, name string) error {
	return b.objects.Remove(ctx, name)
}

func bucketError(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, place.ErrChanged):
		return group.ErrWitnessConflict
	case errors.Is(err, archive.ErrNotExist):
		return group.ErrWitnessMissing
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return err
}
