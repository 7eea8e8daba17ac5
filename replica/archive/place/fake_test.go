package place

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"

	"github.com/kvorum/kvorum/replica/archive"
)

// fakeS3 serves the bucket "backups". It is as strict as the providers together: it requires a
// checksum on uploads, and rejects trailers and a signed Accept-Encoding.
type fakeS3 struct {
	url string

	mu        sync.Mutex
	objects   map[string][]byte
	uploadIDs map[string]string
	accessKey string // the only valid one
	requests  int
	reversed  bool // listings are in descending order
	// intercept handles a request in place of the bucket if it returns true.
	intercept func(http.ResponseWriter, *http.Request) bool
}

// pageKeys is the size of a page of a listing. It is small, so that there are several pages.
const pageKeys = 3

// newBucket starts a fake store and returns the URL of a prefix in it. The SDK is isolated:
// its variables and files are the test's own, all its endpoints are the fake, and its HTTP
// client refuses every other address.
func newBucket(t *testing.T) (*fakeS3, string) {
	t.Helper()
	return startBucket(t, httptest.NewServer)
}

func startBucket(t *testing.T, start func(http.Handler) *httptest.Server) (*fakeS3, string) {
	t.Helper()
	fake := &fakeS3{objects: map[string][]byte{}, uploadIDs: map[string]string{}, accessKey: "k"}
	server := start(fake)
	t.Cleanup(server.Close)
	fake.url = server.URL
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			unsetenv(t, name)
		}
	}
	dir := t.TempDir()
	for name, value := range map[string]string{
		"AWS_ENDPOINT_URL": fake.url, "AWS_EC2_METADATA_SERVICE_ENDPOINT": fake.url,
		"AWS_ENDPOINT_URL_STS": fake.url, "AWS_ACCESS_KEY_ID": "k", "AWS_SECRET_ACCESS_KEY": "s",
		"AWS_CONFIG_FILE":             filepath.Join(dir, "config"),
		"AWS_SHARED_CREDENTIALS_FILE": filepath.Join(dir, "credentials"),
	} {
		t.Setenv(name, value)
	}
	delay, client := maxRetryDelay, newHTTPClient
	t.Cleanup(func() { maxRetryDelay, newHTTPClient = delay, client })
	maxRetryDelay = 0
	newHTTPClient = func() *awshttp.BuildableClient {
		return client().WithTransportOptions(func(transport *http.Transport) {
			// Proxy is called before any name is resolved or connection is made.
			transport.Proxy = func(r *http.Request) (*url.URL, error) {
				host := strings.Replace(r.URL.Host, "localhost", "127.0.0.1", 1)
				if host != server.Listener.Addr().String() {
					t.Errorf("blocked a request to %s", r.URL)
					return nil, fmt.Errorf("%s is not the test's server", r.URL.Host)
				}
				return nil, nil
			}
		})
	}
	return fake, "s3://backups/a/b?endpoint=" + fake.url
}

func (f *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests++
	if f.intercept == nil || !f.intercept(w, r) {
		f.serve(w, r)
	}
}

// change runs a function while no request is being served.
func (f *fakeS3) change(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// handle sets intercept and resets the request count.
func (f *fakeS3) handle(intercept func(http.ResponseWriter, *http.Request) bool) {
	f.change(func() { f.intercept, f.requests = intercept, 0 })
}

func (f *fakeS3) serve(w http.ResponseWriter, r *http.Request) {
	bucket, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	data, exists := f.objects[key]
	authorization := r.Header.Get("Authorization")
	switch {
	case !strings.Contains(authorization, "Credential="+f.accessKey+"/"):
		fail(w, http.StatusForbidden, "InvalidAccessKeyId")
	case strings.Contains(authorization, "accept-encoding"):
		fail(w, http.StatusForbidden, "SignatureDoesNotMatch")
	case bucket != "backups":
		fail(w, http.StatusNotFound, "NoSuchBucket")
	case key == "" && r.Method == http.MethodGet:
		f.list(w, r)
	case r.Method == http.MethodPut && r.Header.Get("If-None-Match") == "*" && exists:
		fail(w, http.StatusPreconditionFailed, "PreconditionFailed")
	case r.Method == http.MethodPut:
		f.put(w, r, key)
	case !exists:
		fail(w, http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodDelete:
		delete(f.objects, key)
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("X-Amz-Meta-"+uploadIDKey, f.uploadIDs[key])
		_, _ = w.Write(data)
	}
}

func (f *fakeS3) put(w http.ResponseWriter, r *http.Request, key string) {
	data, _ := io.ReadAll(r.Body)
	weak, strong := md5.Sum(data), sha256.Sum256(data)
	if r.Header.Get("X-Amz-Trailer") != "" ||
		r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(weak[:]) &&
			r.Header.Get("X-Amz-Checksum-Sha256") != base64.StdEncoding.EncodeToString(strong[:]) {
		fail(w, http.StatusBadRequest, "InvalidRequest")
		return
	}
	f.objects[key], f.uploadIDs[key] = data, r.Header.Get("X-Amz-Meta-"+uploadIDKey)
}

func (f *fakeS3) list(w http.ResponseWriter, r *http.Request) {
	type contents struct {
		Key  string
		Size int
	}
	var out struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		Contents              []contents
	}
	q := r.URL.Query()
	keys := slices.Sorted(maps.Keys(f.objects))
	if f.reversed {
		slices.Reverse(keys)
	}
	for _, key := range keys[slices.Index(keys, q.Get("continuation-token"))+1:] {
		if key <= q.Get("start-after") || !strings.HasPrefix(key, q.Get("prefix")) {
			continue
		}
		if len(out.Contents) == pageKeys {
			out.IsTruncated, out.NextContinuationToken = true, out.Contents[pageKeys-1].Key
			break
		}
		out.Contents = append(out.Contents, contents{key, len(f.objects[key])})
	}
	_ = xml.NewEncoder(w).Encode(out)
}

func fail(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
}

func mustOpen(t *testing.T, text string) archive.Store {
	t.Helper()
	s, err := Open(text, "", false)
	must(t, err)
	return s
}

func list(t *testing.T, s archive.Store) error {
	return s.List(t.Context(), "", "", func(archive.Object) error { return nil })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

func unsetenv(t *testing.T, name string) {
	t.Helper()
	t.Setenv(name, "") // restores the variable after the test
	must(t, os.Unsetenv(name))
}

// replaceFile replaces a file atomically, as Kubernetes does with a mounted secret.
func replaceFile(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path+".new", []byte(text), 0o600))
	must(t, os.Rename(path+".new", path))
}
