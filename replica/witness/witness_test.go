package witness

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/kvorum/kvorum/replica/group"
)

const testCluster = 0xc1

var testID = group.WitnessID(1)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got error %v, want %v", err, want)
	}
}

func open(location string) group.WitnessStore {
	return Provider{}.Open(testCluster, testID, location, "")
}

func load(t *testing.T, s group.WitnessStore) (data, version string) {
	t.Helper()
	b, version, err := s.Load(t.Context())
	must(t, err)
	return string(b), version
}

// fakeS3 is a bucket with conditional writes and, optionally, one defect.
type fakeS3 struct {
	mu      sync.Mutex
	objects map[string][]byte
	defect  string
	// checked holds back the first write to a key, with the defect "races", until a second one has
	// passed its check.
	checked map[string]chan struct{}
	// throttled is set if, with the defect "throttles", the last valid write to a key was rejected.
	throttled map[string]bool
}

// newBucket starts a fake store and returns its location. The SDK sees only the test's variables.
func newBucket(t *testing.T, defect string) (*fakeS3, string) {
	fake := &fakeS3{
		objects: map[string][]byte{}, defect: defect, checked: map[string]chan struct{}{},
		throttled: map[string]bool{},
	}
	server := httptest.NewServer(fake)
	t.Cleanup(server.Close)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	none := filepath.Join(t.TempDir(), "none")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "k", "AWS_SECRET_ACCESS_KEY": "s", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": none, "AWS_SHARED_CREDENTIALS_FILE": none,
	} {
		t.Setenv(name, value)
	}
	return fake, "s3://bucket/prefix?endpoint=" + server.URL
}

func (f *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	f.mu.Lock()
	defer f.mu.Unlock()
	fail := func(status int, code string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	}
	etag := func(data []byte) string { return fmt.Sprintf(`"%x"`, md5.Sum(data)) }
	data, exists := f.objects[r.URL.Path]
	match, isPut := r.Header.Get("If-Match"), r.Method == http.MethodPut
	if f.defect == "compares unquoted tags" && match != "" {
		match = `"` + match + `"`
	}
	switch {
	case r.Method == http.MethodDelete:
		delete(f.objects, r.URL.Path)
	case !exists && (!isPut || match != "" && f.defect != "recreates"):
		fail(http.StatusNotFound, "NoSuchKey")
	case !isPut:
		w.Header().Set("ETag", etag(data))
		_, _ = w.Write(data)
	case exists && match == "" && f.defect != "ignores If-None-Match",
		exists && match != "" && match != etag(data) && f.defect != "ignores If-Match":
		fail(http.StatusPreconditionFailed, "PreconditionFailed")
	case f.defect == "throttles" && !f.throttled[r.URL.Path]:
		f.throttled[r.URL.Path] = true
		fail(http.StatusTooManyRequests, "TooManyRequests")
	default:
		f.throttled[r.URL.Path] = false
		if second := f.checked[r.URL.Path]; second != nil {
			close(second)
		} else if f.defect == "races" {
			second = make(chan struct{})
			f.checked[r.URL.Path] = second
			f.mu.Unlock()
			<-second
			f.mu.Lock()
		}
		f.objects[r.URL.Path] = body
		if f.defect == "loses responses" {
			fail(http.StatusInternalServerError, "InternalError")
			return
		}
		w.Header().Set("ETag", etag(body))
	}
}

// eachStore runs a test on a new record in each kind of location.
func eachStore(t *testing.T, test func(t *testing.T, location string)) {
	for _, kind := range []string{"directory", "bucket"} {
		t.Run(kind, func(t *testing.T) {
			location := filepath.Join(t.TempDir(), "not", "yet")
			if kind == "bucket" {
				_, location = newBucket(t, "")
			}
			must(t, Provider{}.Create(t.Context(), testCluster, testID, location))
			test(t, location)
		})
	}
}

// TestConcurrentIncrements loses an increment if two writers ever replace the same version.
func TestConcurrentIncrements(t *testing.T) {
	eachStore(t, func(t *testing.T, location string) {
		const writers, each = 4, 10
		_, version := load(t, open(location))
		must(t, open(location).Swap(t.Context(), version, []byte("0")))
		var wait sync.WaitGroup
		for range writers {
			wait.Go(func() {
				s := open(location)
				for done := 0; done < each; {
					data, version, err := s.Load(t.Context())
					if err == nil {
						n, _ := strconv.Atoi(strings.Fields(string(data))[0])
						err = s.Swap(t.Context(), version, fmt.Appendf(nil, "%d %p", n+1, s))
					}
					switch {
					case err == nil:
						done++
					// A writer that was overtaken before its rename cannot tell its outcome.
					case !errors.Is(err, group.ErrWitnessConflict) && !errors.Is(err, ErrUnknown):
						t.Error(err)
						return
					}
				}
			})
		}
		wait.Wait()
		if got, _ := load(t, open(location)); strings.Fields(got)[0] != strconv.Itoa(writers*each) {
			t.Errorf("the counter is %s after %d increments", got, writers*each)
		}
	})
}

func TestDeletedRecordIsNotRecreated(t *testing.T) {
	eachStore(t, func(t *testing.T, location string) {
		s := open(location)
		_, version := load(t, s)
		wantError(t, Provider{}.Create(t.Context(), testCluster, testID, location),
			group.ErrWitnessConflict)
		must(t, Provider{}.Delete(t.Context(), testCluster, testID, location))
		wantError(t, s.Swap(t.Context(), version, []byte("x")), group.ErrWitnessMissing)
		_, _, err := s.Load(t.Context())
		wantError(t, err, group.ErrWitnessMissing)
	})
}

func TestAnotherClusterCannotUseTheRecord(t *testing.T) {
	eachStore(t, func(t *testing.T, location string) {
		_, version := load(t, open(location))
		other := Provider{}.Open(testCluster+1, testID, location, "")
		_, _, err := other.Load(t.Context())
		wantError(t, err, group.ErrWitnessMissing)
		wantError(t, other.Swap(t.Context(), version, []byte("x")), group.ErrWitnessMissing)
	})
}

func TestSetupRejectsDefectiveStores(t *testing.T) {
	for _, defect := range []string{
		"ignores If-Match", "ignores If-None-Match", "races", "recreates",
	} {
		t.Run(defect, func(t *testing.T) {
			fake, location := newBucket(t, defect)
			wantError(t, Provider{}.Create(t.Context(), testCluster, testID, location),
				ErrUnsuitable)
			if len(fake.objects) > 0 {
				t.Errorf("%d objects were left behind", len(fake.objects))
			}
		})
	}
}

// TestThrottledWritesAreRepeated uses a store that rejects the first attempt of every write.
func TestThrottledWritesAreRepeated(t *testing.T) {
	_, location := newBucket(t, "throttles")
	must(t, Provider{}.Create(t.Context(), testCluster, testID, location))
	s := open(location)
	_, version := load(t, s)
	must(t, s.Swap(t.Context(), version, []byte("x")))
	wantError(t, s.Swap(t.Context(), version, []byte("y")), group.ErrWitnessConflict)
}

// TestStoreThatComparesUnquotedTags uses a store that, like Ceph, rejects an If-Match in quotes.
func TestStoreThatComparesUnquotedTags(t *testing.T) {
	_, location := newBucket(t, "compares unquoted tags")
	must(t, Provider{}.Create(t.Context(), testCluster, testID, location))
	s := open(location)
	_, version := load(t, s)
	must(t, s.Swap(t.Context(), version, []byte("x")))
	for _, stale := range []group.WitnessStore{s, open(location)} {
		wantError(t, stale.Swap(t.Context(), version, []byte("y")), group.ErrWitnessConflict)
	}
}

// TestLostResponseIsUnknown fails if the SDK retries the write and reports a conflict with itself.
func TestLostResponseIsUnknown(t *testing.T) {
	fake, location := newBucket(t, "")
	must(t, Provider{}.Create(t.Context(), testCluster, testID, location))
	s := open(location)
	_, version := load(t, s)
	fake.mu.Lock()
	fake.defect = "loses responses"
	fake.mu.Unlock()
	wantError(t, s.Swap(t.Context(), version, []byte("x")), ErrUnknown)
	if got, _ := load(t, s); got != "x" {
		t.Errorf("got %q", got)
	}
}

func TestCredentialsAreRejectedAndNotRepeated(t *testing.T) {
	for _, location := range []string{
		"s3://k:hunter2@b/p", "s3://b/p?endpoint=https://k:hunter2@h", "s3://b/p?secret=hunter2",
		"https://k:hunter2@h/b",
	} {
		got, err := Provider{}.Resolve(location)
		if err == nil || strings.Contains(got+err.Error(), "hunter2") {
			t.Errorf("%s: got %q, %v", location, got, err)
		}
	}
}

func TestAlternativePath(t *testing.T) {
	mounted, absent := t.TempDir(), filepath.Join(t.TempDir(), "absent")
	must(t, open(mounted).Swap(t.Context(), "", []byte("first")))
	for _, paths := range [][2]string{{mounted, absent}, {absent, mounted}} {
		s := Provider{}.Open(testCluster, testID, paths[0], paths[1])
		_, version := load(t, s)
		must(t, s.Swap(t.Context(), version, []byte(paths[0])))
		if got := fmt.Sprint(s); got != mounted {
			t.Errorf("the store uses %s, want %s", got, mounted)
		}
	}
	if _, err := os.Stat(absent); err == nil {
		t.Error("the absent directory was created")
	}
}

func TestUnmountedDirectory(t *testing.T) {
	root := filepath.Join(t.TempDir(), "mount")
	s := open(root)
	must(t, s.Swap(t.Context(), "", []byte("first")))
	_, version := load(t, s)
	must(t, errors.Join(os.Rename(root, root+".away"), os.Mkdir(root, 0o700)))
	wantError(t, s.Swap(t.Context(), version, []byte("x")), group.ErrWitnessMissing)
	must(t, errors.Join(os.Remove(root), os.Rename(root+".away", root))) // fails unless it is empty
	must(t, s.Swap(t.Context(), version, []byte("x")))
}

// TestStalledWriter stops a writer before each of its steps, which is also the state that its death
// leaves. Others must continue. When it resumes, it must not replace any of their versions, even
// one whose number has been freed.
func TestStalledWriter(t *testing.T) {
	for _, step := range []string{"compare", "mkdir", "write", "rename", "sync", "prune"} {
		for _, overtaken := range []int{1, keptVersions, keptVersions + 2} {
			root := t.TempDir()
			other, stalled, version := newDirectory(root), newDirectory(root), ""
			write := func(n int) {
				for range n {
					_, current, _ := other.get(t.Context(), "w")
					var err error
					version, err = other.swap(t.Context(), "w", current, []byte("after "+current))
					must(t, err)
				}
			}
			write(keptVersions)
			reached, resume, result := make(chan bool), make(chan bool), make(chan error)
			stall := sync.OnceFunc(func() { reached <- true; <-resume })
			stalled.before = func(at string) {
				if at == step {
					stall()
				}
			}
			go func(version string) {
				_, err := stalled.swap(t.Context(), "w", version, []byte("stalled"))
				result <- err
			}(version)
			<-reached
			write(overtaken)
			close(resume)
			renamed := step == "sync" || step == "prune"
			if err := <-result; (err == nil) != renamed {
				t.Errorf("stalled before %s, overtaken %d times: got %v", step, overtaken, err)
			}
			_, got, err := other.get(t.Context(), "w")
			must(t, err)
			numbers, err := listVersions(filepath.Join(root, "w"))
			if got != version || err != nil || len(numbers) != keptVersions {
				t.Errorf("stalled before %s, overtaken %d times: version %s of %v (%v), want %s",
					step, overtaken, got, numbers, err, version)
			}
		}
	}
}

func TestHangingDirectory(t *testing.T) {
	d := newDirectory(t.TempDir())
	version, err := d.swap(t.Context(), "w", "", []byte("first"))
	must(t, err)
	reached, resume := make(chan bool), make(chan bool)
	d.before = func(step string) {
		if step == "compare" {
			reached <- true
			<-resume
		}
	}
	for range maxPending {
		ctx, cancel := context.WithCancel(t.Context())
		go func() { <-reached; cancel() }()
		_, err := d.swap(ctx, "w", version, []byte("abandoned"))
		wantError(t, err, context.Canceled)
	}
	if _, _, err := d.get(t.Context(), "w"); err == nil || isRejected(err) {
		t.Errorf("with %d blocked operations: got %v", maxPending, err)
	}
	close(resume)
	for range maxPending { // wait for the operations
		d.pending <- struct{}{}
	}
	if v := readNewest(filepath.Join(d.root, "w")); string(v.data) != "first" {
		t.Errorf("an abandoned write took effect: %q, %v", v.data, v.err)
	}
}

func TestSizeLimits(t *testing.T) {
	root := t.TempDir()
	huge := bytes.Repeat([]byte("x"), 4*group.MaxWitnessRecordBytes)
	if err := open(root).Swap(t.Context(), "", huge); err == nil {
		t.Error("an oversized record was written")
	}
	d := newDirectory(root)
	_, err := d.swap(t.Context(), "w", "", huge)
	must(t, err)
	if data, _, _ := d.get(t.Context(), "w"); len(data) != maxReadBytes {
		t.Errorf("read %d bytes", len(data))
	}
	file := filepath.Join(root, "w", "1", recordFile)
	for i := range maxEntries {
		must(t, os.Link(file, filepath.Join(root, "w", fmt.Sprint("junk", i))))
	}
	if _, _, err := d.get(t.Context(), "w"); err == nil || isRejected(err) {
		t.Errorf("with too many entries: got %v", err)
	}
}
