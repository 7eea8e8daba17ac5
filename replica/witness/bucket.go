package witness

import (
	"context"
	"errors"

	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/archive/place"
	"github.com/kvorum/kvorum/replica/group"
)

// bucket is a backend in an S3-compatible object store. A version is an entity tag.
type bucket struct{ objects *place.Objects }

func (b bucket) get(ctx context.Context, name string) ([]byte, string, error) {
	data, etag, err := b.objects.Get(ctx, name, maxReadBytes)
	return data, etag, bucketError(ctx, err)
}

func (b bucket) swap(ctx context.Context, name, version string, data []byte) (string, error) {
	etag, err := b.objects.Swap(ctx, name, version, data)
	return etag, bucketError(ctx, err)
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
