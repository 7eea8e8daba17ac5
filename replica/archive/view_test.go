package archive

import (
	"context"
	"testing"
)

// comparing is an encrypted store that can also compare an object.
type comparing struct {
	keyed
	compared *string
}

func (c comparing) Holds(_ context.Context, name string, _ []byte) (bool, error) {
	*c.compared = name
	return true, nil
}

func TestViewsKeepCapabilities(t *testing.T) {
	store := comparing{keyed{newMemory(), "1"}, new(string)}
	for _, name := range []string{"a/b/bad-1", "a/b/good"} {
		if err := store.Put(t.Context(), name, nil); err != nil {
			t.Fatal(err)
		}
	}
	around := func(s Store, prefix string) Store {
		s, _ = Around(s, &baseError{error: ErrDamaged, prefix: prefix})
		return s
	}
	for i, view := range []Store{
		around(Below(Below(store, "a"), "b"), "bad-"),
		Below(around(Below(store, "a"), "b/bad-"), "b"),
		around(Below(Below(around(store, "a/b/bad-"), "a"), "b"), "other"),
	} {
		if !IsEncrypted(view) {
			t.Errorf("view %d does not report its encryption", i)
		}
		*store.compared = ""
		if _, err := holds(t.Context(), view, "good", nil); *store.compared != "a/b/good" {
			t.Errorf("view %d compared %q: %v", i, *store.compared, err)
		}
		var listed []string
		err := view.List(t.Context(), "", "", func(o Object) error {
			listed = append(listed, o.Name)
			return nil
		})
		if err != nil || len(listed) != 1 || listed[0] != "good" {
			t.Errorf("view %d lists %q: %v", i, listed, err)
		}
	}
}
