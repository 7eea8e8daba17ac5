package store

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestSizesAreReportedWhileTheManifestHangs(t *testing.T) {
	var armed atomic.Bool
	hangs, resume := make(chan struct{}), make(chan struct{})
	s := mustCreate(t, testOptions(errorfs.Wrap(vfs.NewMem(),
		errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSync && strings.Contains(op.Path, "MANIFEST") &&
				armed.Swap(false) {
				close(hangs)
				<-resume
			}
			return nil
		}))))
	defer mustClose(t, s)
	mustApply(t, s, put("k", "v"))
	armed.Store(true)
	flushed := make(chan error)
	go func() { flushed <- s.Flush() }()
	<-hangs
	for range 3 { // these calls must return
		s.PhysicalBytes()
		s.MemoryUse()
	}
	close(resume)
	if err := <-flushed; err != nil {
		t.Fatal(err)
	}
}
