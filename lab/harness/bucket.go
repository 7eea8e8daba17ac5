package harness

import (
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// slowBucketDelay is the round trip of a slow Bucket.
const slowBucketDelay = 300 * time.Millisecond

// BucketCredentials are accepted like any others. They keep members from searching for real ones.
var BucketCredentials = []string{"AWS_ACCESS_KEY_ID=operator", "AWS_SECRET_ACCESS_KEY=none"}

// Bucket implements the requests of S3 that a witness and an archive use, with conditional writes.
type Bucket struct {
	slow, throttled bool
	server          *httptest.Server

	mu      sync.Mutex
	objects map[string][]byte
	written map[string]time.Time
}

// NewBucket starts a Bucket on loopback. A throttled one accepts one write a second to each object.
func NewBucket(t testing.TB, slow, throttled bool) *Bucket {
	b := &Bucket{slow: slow, throttled: throttled}
	b.objects, b.written = map[string][]byte{}, map[string]time.Time{}
	b.server = httptest.NewServer(b)
	t.Cleanup(b.server.Close)
	return b
}

// Location returns a value for --witness or --archive.
func (b *Bucket) Location() string { return "s3://site/kvorum?endpoint=" + b.server.URL }

// Contents returns all objects.
func (b *Bucket) Contents() [][]byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Values(b.objects))
}

// Empty deletes all objects.
func (b *Bucket) Empty() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.objects)
}

// ServeHTTP implements http.Handler.
func (b *Bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || b.slow && !wait.For(r.Context(), slowBucketDelay) {
		panic(http.ErrAbortHandler)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	key, match := r.URL.Path, r.Header.Get("If-Match")
	object, exists := b.objects[key]
	fail := func(status int, code string) {
		http.Error(w, "<Error><Code>"+code+"</Code></Error>", status)
	}
	switch {
	case r.Method == http.MethodDelete:
		delete(b.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case r.URL.Query().Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult><IsTruncated>false</IsTruncated>")
		for _, path := range slices.Sorted(maps.Keys(b.objects)) {
			name := strings.TrimPrefix(path, "/site/")
			if strings.HasPrefix(name, r.URL.Query().Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", name)
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case !exists && (r.Method == http.MethodGet || match != ""):
		fail(http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodGet:
		w.Header().Set("ETag", entityTag(object))
		_, _ = w.Write(object) // the member may have been killed
	case exists && r.Header.Get("If-None-Match") != "", match != "" && match != entityTag(object):
		fail(http.StatusPreconditionFailed, "PreconditionFailed")
	case b.throttled && time.Since(b.written[key]) < time.Second:
		fail(http.StatusTooManyRequests, "TooManyRequests")
	default:
		b.objects[key], b.written[key] = body, time.Now()
		w.Header().Set("ETag", entityTag(body))
	}
}

func entityTag(object []byte) string { return fmt.Sprintf(`"%.16x"`, sha256.Sum256(object)) }
