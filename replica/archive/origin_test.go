package archive

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// claimedOnList is a store whose first run begins while it is being listed.
type claimedOnList struct {
	Store
	first claim
}

func (s claimedOnList) List(
	ctx context.Context, prefix, after string, visit func(Object) error,
) error {
	n := name{kind: kindClaim, run: 1}
	if err := put(ctx, s, n, encodeJSON(n, s.first)); err != nil {
		return err
	}
	return s.Store.List(ctx, prefix, after, visit)
}

func TestOriginOfAnArchiveThatIsJustBeginning(t *testing.T) {
	s := claimedOnList{Store: newMemory()}
	s.first.Began.Time = time.Unix(1000, 0)
	o, err := ReadOrigin(t.Context(), s)
	if err != nil || o.Empty || !o.Began.Equal(s.first.Began.Time) {
		t.Errorf("got %+v and %v, want the time of the first run", o, err)
	}
}

// TestCheckStoreHoldsUploads starts a recorder before its volume is mounted, and unmounts it later.
func TestCheckStoreHoldsUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		var mounted atomic.Bool
		r, end := recorded(t, Config{Store: store, Source: m, Group: "g", CheckStore: func() error {
			if !mounted.Load() {
				return errStoreDown
			}
			return nil
		}})
		defer end()
		objects := 0
		for _, now := range []bool{false, true, false, true} {
			mounted.Store(now)
			m.propose("a")
			<-time.After(time.Minute)
			c, err := Load(t.Context(), store)
			if err != nil || (c.Objects > objects) != now || (r.Status().Problem == "") != now {
				t.Fatalf("mounted: %t, but got %+v, %+v and %v", now, c, r.Status(), err)
			}
			objects = c.Objects
		}
		if _, _, err := restore(t, store, Point{Index: 3}); err != nil {
			t.Error("the archive has a gap:", err)
		}

		mounted.Store(false)
		m.propose("a")
		<-time.After(time.Minute)
		_ = store.with(func() error { clear(store.objects); return nil }) // a new volume
		mounted.Store(true)
		<-time.After(time.Minute)
		mustVerify(t, store)
	})
}

// mountPoint is a store with the name of a directory.
type mountPoint struct {
	*memory
	path string
}

func (m mountPoint) String() string { return m.path }

func TestRunDoesNotWriteToAReturningVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := mountPoint{newMemory(), t.TempDir()}, &member{first: 1}
		_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		defer end()
		volume, substitute := newMemory(), newMemory()
		if err := Accept(t.Context(), substitute); err != nil {
			t.Fatal(err)
		}
		for _, mounted := range []*memory{volume, substitute, volume} {
			_ = store.with(func() error { store.objects = mounted.objects; return nil })
			m.propose("a")
			<-time.After(2 * time.Minute)
			synctest.Wait()
			mustVerify(t, store)
		}
		if _, _, err := restore(t, store, Point{Index: 3}); err != nil {
			t.Error(err)
		}
	})
}

func TestAcceptRejectsAnUnrelatedDirectory(t *testing.T) {
	s := newMemory()
	s.objects["notes"] = nil
	if err := Accept(t.Context(), s); err == nil || len(s.objects) != 1 {
		t.Errorf("got %v and %d objects, want an error and no change", err, len(s.objects))
	}
	clear(s.objects)
	for _, object := range []string{triedName, "notes"} { // a fragment; a file beside an archive
		s.objects[object] = nil
		if err := Accept(t.Context(), s); err != nil {
			t.Error(err)
		}
	}
}

func TestOriginWithoutTheKey(t *testing.T) {
	for run, want := range map[uint32]bool{1: true, 2: false} {
		s := newMemory()
		s.objects[name{kind: kindClaim, run: run}.String()] = []byte(agePrefix + "v1")
		if o, err := ReadOrigin(t.Context(), s); err != nil || o != (Origin{Unreadable: want}) {
			t.Errorf("with only run %d: got %+v and %v", run, o, err)
		}
	}
}
