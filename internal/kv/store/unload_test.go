package store

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestInstallWithinTheBudget(t *testing.T) {
	for _, c := range []struct {
		name             string
		buildBytes       int64
		reading, unloads bool
	}{
		{name: "no budget"},
		{name: "both indexes fit", buildBytes: 30_000},
		{name: "only one fits", buildBytes: 15_000, unloads: true},
		{name: "a long read keeps the old one", buildBytes: 15_000, reading: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				opts := testOptions(vfs.NewMem())
				opts.IndexBuildBytes, opts.Sleep = c.buildBytes, time.Sleep
				source, s := mustCreate(t, testOptions(vfs.NewMem())), mustCreate(t, opts)
				defer mustClose(t, source)
				defer mustClose(t, s)
				for i := range 100 {
					mustApply(t, s, put(fmt.Sprint(i), "old"))
					mustApply(t, source, put(fmt.Sprint(i), "old"), put("0", "new"))
				}
				mustApply(t, source, compact(source.Revision()))
				pruneAndCount(t, source)
				old := s.current.state
				if c.reading {
					defer s.release(s.generation())
				}
				transfer(t, source, s)
				if unloaded := old.Keys() == 0; unloaded != c.unloads {
					t.Errorf("the old index was freed: %v", unloaded)
				}
				if got, want := dump(t, s), dump(t, source); got != want {
					t.Errorf("got\n%s\nwant\n%s", got, want)
				}
			})
		})
	}
}

func TestReadsNeverSeeAnUnloadedIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sampleStore(t)
		defer mustClose(t, s)
		s.opts.IndexBuildBytes = 1
		replaced := s.unloadIndex(nil)
		result := make(chan error, 1)
		go func() {
			_, err := tryDump(s)
			result <- err
		}()
		if synctest.Wait(); len(result) > 0 {
			t.Fatal("a read did not wait for the new index")
		}
		close(replaced) // as after a failed Install
		if err := <-result; err == nil {
			t.Error("a read was served without an index")
		}
	})
}
