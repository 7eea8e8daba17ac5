package place

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/kvorum/kvorum/replica/archive"
)

// ErrChanged is returned by Objects.Swap if the store rejected the write's precondition.
var ErrChanged = errors.New("the object was changed concurrently")

// ErrThrottled is returned, wrapped, by Objects.Swap if the store rejected the write because of a
// rate limit.
var ErrThrottled = errors.New("the object store is throttling writes")

// Resolve validates a location without accessing it, and returns it in a form that other processes
// can use and log: an absolute path, or an S3 URL that contains no credentials.
func Resolve(text string) (location string, isBucket bool, err error) {
	dir, u, err := parse(text)
	if err != nil {
		return "", false, err
	}
	if u == nil {
		location, err = filepath.Abs(dir)
		return location, false, err
	}
	b, err := parseBucketURL(u)
	if err != nil {
		return "", false, err
	}
	if endpoint, err := url.Parse(b.endpoint); err != nil || endpoint.User != nil {
		return "", false, errors.New("the endpoint must not contain a user or password: " +
			"credentials are taken from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the " +
			"AWS shared credentials file")
	}
	return text, true, nil
}

// Objects provides compare-and-swap on small objects in a bucket. It is safe for concurrent use.
// Reads and writes are not retried, so a rejection always refers to the only attempt.
type Objects struct {
	bucket *bucket
	// acceptsQuotes and rejectsQuotes record the form of If-Match with which a write has succeeded.
	// HTTP requires an entity tag in quotes, but some versions of Ceph match only one without.
	acceptsQuotes, rejectsQuotes atomic.Bool
}

// OpenObjects returns the objects at an S3 URL. It does not access the bucket.
func OpenObjects(text string) (*Objects, error) {
	_, u, err := parse(text)
	if err != nil {
		return nil, err
	}
	if u == nil {
		return nil, fmt.Errorf("%q is a directory: expected s3://BUCKET/PREFIX", text)
	}
	store, err := openBucket(u)
	if err != nil {
		return nil, err
	}
	return &Objects{bucket: store.(*bucket)}, nil
}

func withoutRetries(o *s3.Options) { o.Retryer, o.RetryMaxAttempts = aws.NopRetryer{}, 0 }

// Get returns the first maxBytes of an object and its entity tag, or archive.ErrNotExist.
func (o *Objects) Get(
	ctx context.Context, name string, maxBytes int64,
) (data []byte, etag string, err error) {
	b := o.bucket
	err = b.do(ctx, func(ctx context.Context, client *s3.Client) error {
		object, err := b.getObject(ctx, client, name, withoutRetries)
		if err != nil {
			return err
		}
		defer object.Body.Close()
		etag = aws.ToString(object.ETag)
		data, err = io.ReadAll(io.LimitReader(object.Body, maxBytes))
		return err
	})
	if err != nil {
		return nil, "", b.explain(err, permissionGet)
	}
	return data, etag, checkETag(etag)
}

// Swap replaces an object if its entity tag is etag, or creates it if etag is empty. It returns the
// new entity tag. After ErrChanged, ErrThrottled or archive.ErrNotExist nothing was written. After
// any other error the write may have taken effect, or may still take effect.
func (o *Objects) Swap(ctx context.Context, name, etag string, data []byte) (string, error) {
	unquoted := strings.Trim(etag, `"`)
	if unquoted == etag || unquoted == "" || o.acceptsQuotes.Load() {
		return o.swap(ctx, name, etag, data)
	}
	if !o.rejectsQuotes.Load() {
		next, err := o.swap(ctx, name, etag, data)
		if err == nil {
			o.acceptsQuotes.Store(true)
		}
		if !errors.Is(err, ErrChanged) {
			return next, err
		}
		// Only a store that has rejected the current tag gets the nonstandard form.
		_, current, getErr := o.Get(ctx, name, 0)
		if getErr != nil || current != etag {
			return "", err
		}
	}
	next, err := o.swap(ctx, name, unquoted, data)
	if err == nil {
		o.rejectsQuotes.Store(true)
	}
	return next, err
}

// swap is one attempt of Swap.
func (o *Objects) swap(ctx context.Context, name, etag string, data []byte) (string, error) {
	in := s3.PutObjectInput{IfMatch: &etag}
	if etag == "" {
		in = s3.PutObjectInput{IfNoneMatch: aws.String("*")}
	}
	out, err := o.bucket.upload(ctx, name, data, in, withoutRetries)
	switch {
	case statusOf(err) == http.StatusPreconditionFailed,
		codeOf(err) == "ConditionalRequestConflict":
		return "", ErrChanged
	case codeOf(err) == "NoSuchKey":
		return "", fmt.Errorf("%s: %w", name, archive.ErrNotExist)
	case isThrottling(err):
		return "", fmt.Errorf("%w (%s)", ErrThrottled, detailOf(err))
	case err != nil:
		return "", o.bucket.explain(err, permissionPut)
	}
	etag = aws.ToString(out.ETag)
	return etag, checkETag(etag)
}

// Remove deletes an object. A missing object is not an error.
func (o *Objects) Remove(ctx context.Context, name string) error {
	return o.bucket.Remove(ctx, name)
}

func checkETag(etag string) error {
	if etag == "" {
		return errors.New("the response has no ETag: check that the endpoint is an S3 API")
	}
	return nil
}
