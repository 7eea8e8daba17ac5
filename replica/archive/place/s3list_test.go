package place

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/replica/archive"
)

func names(t *testing.T, s archive.Store, prefix, after string) (all []string) {
	t.Helper()
	must(t, s.List(t.Context(), prefix, after, func(o archive.Object) error {
		all = append(all, o.Name)
		return nil
	}))
	return all
}

func TestListingIsSortedOnEveryStore(t *testing.T) {
	rejectsNarrow := func(status int, code string) func(http.ResponseWriter, *http.Request) bool {
		return func(w http.ResponseWriter, r *http.Request) bool {
			q := r.URL.Query()
			isNarrow := !strings.HasSuffix(q.Get("prefix"), "/") || q.Has("start-after")
			if isNarrow {
				fail(w, status, code)
			}
			return isNarrow
		}
	}
	for store, intercept := range map[string]func(http.ResponseWriter, *http.Request) bool{
		"unordered":          nil,
		"Storj":              rejectsNarrow(http.StatusNotImplemented, "NotImplemented"),
		"a directory bucket": rejectsNarrow(http.StatusBadRequest, "InvalidRequest"),
		// Storj applies start-after to the order of the encrypted keys.
		"start-after in its own order": func(_ http.ResponseWriter, r *http.Request) bool {
			q := r.URL.Query()
			if strings.HasSuffix(q.Get("prefix"), "/") && q.Has("start-after") {
				q.Set("continuation-token", q.Get("start-after"))
				q.Del("start-after")
				r.URL.RawQuery = q.Encode()
			}
			return false
		},
		"ignores start-after": func(_ http.ResponseWriter, r *http.Request) bool {
			r.URL.RawQuery = strings.Replace(r.URL.RawQuery, "start-after", "ignored", 1)
			return false
		},
	} {
		t.Run(store, func(t *testing.T) {
			fake, place := newBucket(t)
			fake.reversed = true
			all := []string{"pruned", "run-1/a", "run-1/b", "run-2/a", "run-2/b", "run-3/a", "x"}
			for _, name := range all {
				fake.objects["a/b/"+name] = nil
			}
			fake.handle(intercept)
			s := mustOpen(t, place)
			for request, want := range map[[2]string][]string{
				{"", ""}: all, {"run-", ""}: all[1:6], {"run-", "run-1/~"}: all[3:6],
				{"run-2/", ""}: all[3:5], {"run-2/", "run-2/a"}: all[4:5], {"run-2/c", ""}: nil,
			} {
				if got := names(t, s, request[0], request[1]); !slices.Equal(got, want) {
					t.Errorf("prefix and start %q: got %q, want %q", request, got, want)
				}
			}
		})
	}
}

func TestSortedListingStopsEarly(t *testing.T) {
	fake, place := newBucket(t)
	for i := range 3 * minSortedObjects {
		fake.objects[fmt.Sprintf("a/b/run-%03d", i)] = nil
	}
	s, stop := mustOpen(t, place), errors.New("stop")
	err := s.List(t.Context(), "run-", "", func(archive.Object) error { return stop })
	fake.change(func() {
		if !errors.Is(err, stop) || fake.requests > minSortedObjects/pageKeys+1 {
			t.Errorf("got %v after %d requests", err, fake.requests)
		}
	})
	if got := names(t, s, "run-", ""); len(got) != 3*minSortedObjects || !slices.IsSorted(got) {
		t.Errorf("got %q", got)
	}
}

func TestListingWithAControlCharacter(t *testing.T) {
	fake, place := newBucket(t)
	fake.handle(func(w http.ResponseWriter, r *http.Request) bool {
		content := "<Contents><Key>a/b/x &#x1;</Key></Contents>"
		if r.URL.Query().Get("encoding-type") == "url" {
			content = "<EncodingType>url</EncodingType><Contents><Key>a/b/x+%01</Key></Contents>"
		}
		fmt.Fprintf(w, "<ListBucketResult>%s</ListBucketResult>", content)
		return true
	})
	if got := names(t, mustOpen(t, place), "", ""); !slices.Equal(got, []string{"x \x01"}) {
		t.Errorf("got %q", got)
	}
}

// TestDeniedRead uses a store that denies every read. Only the listing shows what is missing.
func TestDeniedRead(t *testing.T) {
	fake, place := newBucket(t)
	fake.objects["a/b/present"], fake.objects["a/b/missing-not"] = nil, nil
	s := mustOpen(t, place)
	objects, err := OpenObjects(place)
	must(t, err)
	for _, mayList := range []bool{true, false} {
		fake.handle(func(w http.ResponseWriter, r *http.Request) bool {
			if mayList && r.URL.Query().Has("list-type") {
				return false
			}
			fail(w, http.StatusForbidden, "AccessDenied")
			return true
		})
		for _, name := range []string{"present", "missing"} {
			_, readErr := s.Read(t.Context(), name)
			_, _, getErr := objects.Get(t.Context(), name, 1)
			for _, err := range []error{readErr, getErr} {
				want := mayList && name == "missing"
				if err == nil || errors.Is(err, archive.ErrNotExist) != want {
					t.Errorf("%s, listing allowed: %t: got %v", name, mayList, err)
				}
			}
		}
	}
}
