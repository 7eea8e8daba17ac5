package place

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"github.com/kvorum/kvorum/replica/archive"
)

// Not every store lists as Amazon's general purpose buckets do. Storj and Amazon's directory
// buckets list a directory, which is a prefix that ends with a slash, in an order of their own, and
// can reject any other prefix. A start key is never sent with a directory: Storj would apply it to
// its own order, and omit later names.

// minSortedObjects is how many objects in ascending order show that a store sorts its listings.
const minSortedObjects = 100

// List implements archive.Store.
func (b *bucket) List(
	ctx context.Context, prefix, after string, visit func(archive.Object) error,
) error {
	dir := prefix[:strings.LastIndexByte(prefix, '/')+1]
	l := listing{prefix: prefix, after: after, visit: visit}
	if prefix != dir && !b.listsOnlyDirectories.Load() {
		in := &s3.ListObjectsV2Input{Bucket: &b.name, Prefix: b.key(prefix)}
		if after != "" {
			in.StartAfter = b.key(after)
		}
		first, err := b.readPage(ctx, in)
		if err == nil {
			l.streams = true
			return b.listFrom(ctx, in, first, &l)
		}
		if !isUnsupportedListing(err) {
			return b.explainListing(err)
		}
	}
	in := &s3.ListObjectsV2Input{Bucket: &b.name, Prefix: b.key(dir)}
	first, err := b.readPage(ctx, in)
	if err != nil {
		return b.explainListing(err)
	}
	if prefix != dir {
		b.listsOnlyDirectories.Store(true)
	}
	return b.listFrom(ctx, in, first, &l)
}

// listFrom passes the first page of the request in, and all later pages, to l.
func (b *bucket) listFrom(
	ctx context.Context, in *s3.ListObjectsV2Input, page *s3.ListObjectsV2Output, l *listing,
) error {
	for {
		for _, o := range page.Contents {
			name, isInside := strings.CutPrefix(aws.ToString(o.Key), b.prefix)
			if isInside {
				l.add(archive.Object{Name: name, SizeBytes: aws.ToInt64(o.Size)})
			}
		}
		if !aws.ToBool(page.IsTruncated) {
			return l.flush()
		}
		err := l.flushIfSorted()
		if err != nil {
			return err
		}
		in.ContinuationToken = page.NextContinuationToken
		page, err = b.readPage(ctx, in)
		if err != nil {
			return b.explainListing(err)
		}
	}
}

// readPage returns one page of a listing, with decoded keys.
func (b *bucket) readPage(
	ctx context.Context, in *s3.ListObjectsV2Input,
) (page *s3.ListObjectsV2Output, err error) {
	request := func(ctx context.Context, client *s3.Client) (err error) {
		page, err = client.ListObjectsV2(ctx, in)
		return err
	}
	err = b.do(ctx, request)
	// XML cannot represent a foreign key with a control character. The encoding is requested only
	// then, because stores differ in how they implement it.
	_, isMalformed := errors.AsType[*smithy.DeserializationError](err)
	if isMalformed && in.EncodingType == "" {
		in.EncodingType = types.EncodingTypeUrl
		err = b.do(ctx, request)
	}
	if err != nil {
		return nil, err
	}
	if page.EncodingType == types.EncodingTypeUrl {
		for i, o := range page.Contents {
			key, err := url.QueryUnescape(aws.ToString(o.Key))
			if err != nil {
				return nil, fmt.Errorf("failed to decode the listing of bucket %s: %w", b.name, err)
			}
			page.Contents[i].Key = &key
		}
	}
	return page, b.checkPage(in, page)
}

// checkPage rejects the responses that the SDK would pass off as the end of a listing.
func (b *bucket) checkPage(in *s3.ListObjectsV2Input, page *s3.ListObjectsV2Output) error {
	if page.Name == nil && page.IsTruncated == nil && page.KeyCount == nil && page.Contents == nil {
		return fmt.Errorf("the response for bucket %s is not an S3 listing: check that the "+
			"endpoint is the S3 API, not a web console", b.name)
	}
	next := aws.ToString(page.NextContinuationToken)
	if aws.ToBool(page.IsTruncated) && (next == "" || next == aws.ToString(in.ContinuationToken)) {
		return fmt.Errorf("the listing of bucket %s is incomplete and has no new continuation "+
			"token: use an object store that implements ListObjectsV2", b.name)
	}
	return nil
}

// isUnsupportedListing reports whether a store has rejected the parameters of a listing.
func isUnsupportedListing(err error) bool {
	codes := []string{"NotImplemented", "InvalidRequest", "InvalidArgument"}
	return statusOf(err) == http.StatusNotImplemented || slices.Contains(codes, codeOf(err))
}

func (b *bucket) explainListing(err error) error {
	explained := b.explain(err, permissionList)
	if code := codeOf(err); code == "NoSuchKey" || code == "NotImplemented" {
		return fmt.Errorf("cannot list objects (%w): %w", errors.ErrUnsupported, explained)
	}
	return explained
}

// listing filters and sorts the objects of one call of List.
type listing struct {
	prefix, after string
	visit         func(archive.Object) error
	// streams allows visits before the last page, so that a caller that stops early saves requests.
	streams bool
	pending []archive.Object
}

func (l *listing) add(o archive.Object) {
	if strings.HasPrefix(o.Name, l.prefix) && o.Name > l.after {
		l.pending = append(l.pending, o)
	}
}

func (l *listing) flushIfSorted() error {
	if l.streams && len(l.pending) >= minSortedObjects && slices.IsSortedFunc(l.pending, byName) {
		return l.flush()
	}
	return nil
}

func (l *listing) flush() error {
	slices.SortFunc(l.pending, byName)
	for _, o := range l.pending {
		err := l.visit(o)
		if err != nil {
			return err
		}
	}
	l.pending = l.pending[:0]
	return nil
}

func byName(a, b archive.Object) int { return strings.Compare(a.Name, b.Name) }
