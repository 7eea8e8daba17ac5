package place

import (
	"bytes"
	"context"
	"crypto/fips140"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/kvorum/kvorum/replica/archive"
)

const (
	// requestTimeout bounds one request, including its retries.
	requestTimeout = 2 * time.Minute
	// maxPreallocBytes bounds the buffer that is allocated from a Content-Length alone.
	maxPreallocBytes = 64 << 20
	// maxDownloads bounds the attempts to download an object whose transfer is interrupted.
	maxDownloads = 3
	// uploadIDKey is the metadata key that identifies the Create call that wrote an object.
	uploadIDKey = "kvorum-upload"
)

// The IAM actions that an archive requires.
const (
	permissionPut    = "s3:PutObject"
	permissionGet    = "s3:GetObject and s3:ListBucket"
	permissionList   = "s3:ListBucket"
	permissionDelete = "s3:DeleteObject"
)

// bucket is a store in Amazon S3 or an S3-compatible object store.
type bucket struct {
	clients *clientCache
	name    string
	prefix  string // empty, or ends with a slash
}

var (
	_ archive.Store    = (*bucket)(nil)
	_ archive.Comparer = (*bucket)(nil)
)

func openBucket(location *url.URL) (archive.Store, error) {
	u, err := parseBucketURL(location)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	clients, err := newClientCache(ctx, u)
	if err != nil {
		return nil, err
	}
	return &bucket{clients: clients, name: u.name, prefix: u.prefix}, nil
}

// String returns the URL without its parameters.
func (b *bucket) String() string {
	return "s3://" + b.name + "/" + strings.TrimSuffix(b.prefix, "/")
}

func (b *bucket) key(name string) *string { return aws.String(b.prefix + name) }

// pathStyleCodes are the errors of providers that require the bucket in the host name: Alibaba
// Cloud OSS, Tencent Cloud COS and Huawei Cloud OBS.
var pathStyleCodes = []string{
	"SecondLevelDomainForbidden", "PathStyleDomainForbidden", "VirtualHostDomainRequired",
}

// do runs a request. If the default addressing style or the credentials are rejected, it retries
// once with the other style or with reloaded credentials.
func (b *bucket) do(ctx context.Context, request func(context.Context, *s3.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	client := b.clients.get(ctx)
	err := request(ctx, client)
	if b.clients.url.pathStyle == nil && slices.Contains(pathStyleCodes, codeOf(err)) {
		return request(ctx, b.clients.useVirtualHosts(ctx))
	}
	if isRejection(err) {
		if client = b.clients.replace(ctx, client); client != nil {
			return request(ctx, client)
		}
	}
	return err
}

// Create implements archive.Store.
func (b *bucket) Create(ctx context.Context, name string, data []byte) error {
	id := rand.Text()
	_, err := b.upload(ctx, name, data, s3.PutObjectInput{
		IfNoneMatch: aws.String("*"), Metadata: map[string]string{uploadIDKey: id},
	})
	if statusOf(err) != http.StatusPreconditionFailed {
		return b.explain(err, permissionPut)
	}
	// If the response to an earlier attempt was lost, the existing object is this call's own.
	// The content cannot show that: another writer may have written the same bytes.
	var own bool
	err = b.download(ctx, name, func(object *s3.GetObjectOutput) error {
		own = object.Metadata[uploadIDKey] == id
		return nil
	})
	if err == nil && own {
		return nil
	}
	return fmt.Errorf("%s: %w", name, archive.ErrExists)
}

// Put implements archive.Store.
func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	_, err := b.upload(ctx, name, data, s3.PutObjectInput{})
	return b.explain(err, permissionPut)
}

// upload sends data with a checksum in a header. Buckets with Object Lock require a checksum,
// and Content-MD5 is the one that all providers understand.
func (b *bucket) upload(
	ctx context.Context, name string, data []byte, in s3.PutObjectInput, opts ...func(*s3.Options),
) (out *s3.PutObjectOutput, err error) {
	in.Bucket, in.Key = &b.name, b.key(name)
	if b.clients.url.sha256 || fips140.Enforced() {
		sum := sha256.Sum256(data)
		in.ChecksumSHA256 = aws.String(base64.StdEncoding.EncodeToString(sum[:]))
	} else {
		sum := md5.Sum(data)
		in.ContentMD5 = aws.String(base64.StdEncoding.EncodeToString(sum[:]))
	}
	err = b.do(ctx, func(ctx context.Context, client *s3.Client) (err error) {
		in.Body = bytes.NewReader(data)
		out, err = client.PutObject(ctx, &in, opts...)
		return err
	})
	return out, err
}

// Read implements archive.Store.
func (b *bucket) Read(ctx context.Context, name string) (data []byte, err error) {
	err = b.download(ctx, name, func(object *s3.GetObjectOutput) error {
		size := min(max(aws.ToInt64(object.ContentLength), 0), maxPreallocBytes)
		// The spare capacity lets ReadFrom reach EOF without growing the buffer.
		into := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
		_, err := into.ReadFrom(object.Body)
		data = into.Bytes()
		return err
	})
	return data, err
}

// Holds implements archive.Comparer.
func (b *bucket) Holds(ctx context.Context, name string, data []byte) (same bool, err error) {
	err = b.download(ctx, name, func(object *s3.GetObjectOutput) (err error) {
		same, err = archive.Same(object.Body, data)
		return err
	})
	return same, err
}

// download calls read with an object, and again if read fails: the SDK does not retry a
// transfer that is interrupted after the response headers.
func (b *bucket) download(
	ctx context.Context, name string, read func(*s3.GetObjectOutput) error,
) error {
	in := &s3.GetObjectInput{Bucket: &b.name, Key: b.key(name)}
	err := b.do(ctx, func(ctx context.Context, client *s3.Client) error {
		for attempt := 1; ; attempt++ {
			object, err := client.GetObject(ctx, in)
			if err != nil {
				return err
			}
			err = read(object)
			_ = object.Body.Close()
			if err == nil || attempt == maxDownloads {
				return err
			}
		}
	})
	// Any other 404, such as a missing bucket or a proxy's error page, proves nothing about
	// the object.
	if codeOf(err) == "NoSuchKey" {
		return fmt.Errorf("%s: %w", name, archive.ErrNotExist)
	}
	return b.explain(err, permissionGet)
}

// List implements archive.Store.
func (b *bucket) List(
	ctx context.Context, prefix, after string, visit func(archive.Object) error,
) error {
	in := &s3.ListObjectsV2Input{Bucket: &b.name, Prefix: b.key(prefix)}
	if after != "" {
		in.StartAfter = b.key(after)
	}
	for {
		var page *s3.ListObjectsV2Output
		err := b.do(ctx, func(ctx context.Context, client *s3.Client) (err error) {
			page, err = client.ListObjectsV2(ctx, in)
			return err
		})
		if code := codeOf(err); code == "NoSuchKey" || code == "NotImplemented" {
			return fmt.Errorf("cannot list objects (%w): %w", errors.ErrUnsupported,
				b.explain(err, permissionList))
		}
		if err != nil {
			return b.explain(err, permissionList)
		}
		if err := b.checkPage(in, page); err != nil {
			return err
		}
		for _, o := range page.Contents {
			err := visit(archive.Object{
				Name:      strings.TrimPrefix(aws.ToString(o.Key), b.prefix),
				SizeBytes: aws.ToInt64(o.Size),
			})
			if err != nil {
				return err
			}
		}
		if !aws.ToBool(page.IsTruncated) {
			return nil
		}
		in.ContinuationToken = page.NextContinuationToken
	}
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

// Remove implements archive.Store.
func (b *bucket) Remove(ctx context.Context, name string) error {
	err := b.do(ctx, func(ctx context.Context, client *s3.Client) error {
		_, err := client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.name, Key: b.key(name)})
		return err
	})
	if codeOf(err) == "NoSuchKey" { // Google Cloud Storage, unlike S3, reports a missing object.
		return nil
	}
	return b.explain(err, permissionDelete)
}
