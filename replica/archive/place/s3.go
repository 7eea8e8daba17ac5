package place

import (
	"bytes"
	"context"
	"crypto/fips140"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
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
	// listsOnlyDirectories is set once the store has rejected a prefix without a final slash.
	listsOnlyDirectories atomic.Bool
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
	err := b.do(ctx, func(ctx context.Context, client *s3.Client) error {
		for attempt := 1; ; attempt++ {
			object, err := b.getObject(ctx, client, name)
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
	return b.explain(err, permissionGet)
}

// getObject starts a download. Its error wraps archive.ErrNotExist for a missing object.
func (b *bucket) getObject(
	ctx context.Context, client *s3.Client, name string, opts ...func(*s3.Options),
) (*s3.GetObjectOutput, error) {
	in := &s3.GetObjectInput{Bucket: &b.name, Key: b.key(name)}
	errMissing := fmt.Errorf("%s: %w", name, archive.ErrNotExist)
	object, err := client.GetObject(ctx, in, opts...)
	// A store can deny the read of a missing object to a user who may list only a prefix of the
	// bucket. Only a successful listing shows that the object is missing.
	if isDenial(err) {
		listed := false
		listErr := b.List(ctx, name, "", func(o archive.Object) error {
			listed = listed || o.Name == name
			return nil
		})
		if listErr != nil {
			return nil, err
		}
		if !listed {
			return nil, errMissing
		}
		object, err = client.GetObject(ctx, in, opts...) // it may have been created meanwhile
	}
	// Any other 404, such as a missing bucket or a proxy's error page, proves nothing about
	// the object.
	if codeOf(err) == "NoSuchKey" {
		return nil, errMissing
	}
	return object, err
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
