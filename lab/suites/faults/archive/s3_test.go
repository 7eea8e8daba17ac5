package archive

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/archive/place"
	"github.com/kvorum/kvorum/replica/witness"
)

// TestStoreContract checks what archive.Store and the witness require of the store that -store
// selects. The main module has only mocks of S3.
func TestStoreContract(t *testing.T) {
	url, _ := startStore(t, t.TempDir())
	s, err := place.Open(url, "", true)
	must(t, err)
	// A page has 1,000 objects. A server on a file system can sort "a/" before "a-b/".
	all := []string{"a b+%/x", "a-b/x", "a/x"}
	for i := range 1100 {
		all = append(all, fmt.Sprintf("run-%d/%04d", i/500, i))
	}
	for _, name := range all {
		must(t, s.Create(t.Context(), name, []byte(name)))
	}
	if err := s.Create(t.Context(), all[0], nil); !errors.Is(err, archive.ErrExists) {
		t.Errorf("the second Create returned %v", err)
	}
	must(t, s.Remove(t.Context(), "missing"))
	if _, err := s.Read(t.Context(), "missing"); !errors.Is(err, archive.ErrNotExist) {
		t.Errorf("the Read of a missing object returned %v", err)
	}
	for request, want := range map[[2]string][]string{
		{"", ""}: all, {"run-", ""}: all[3:], {"run-1/", ""}: all[503:1003], {"a b", ""}: all[:1],
		{"run-", "run-1/~"}: all[1003:], {"run-", "run-2/~"}: nil, {"a/x", ""}: all[2:3],
	} {
		var got []string
		must(t, s.List(t.Context(), request[0], request[1], func(o archive.Object) error {
			got = append(got, o.Name)
			return nil
		}))
		if !slices.Equal(got, want) {
			t.Errorf("prefix and start %q: got %d objects, want %d in order", request, len(got),
				len(want))
		}
	}
	must(t, witness.Provider{}.Create(t.Context(), 1, replica.NewWitnessID(), url))
}
