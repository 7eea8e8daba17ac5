package storage

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/replica/group"
)

// TestDiskErrorEndsWaits holds up Pebble's background work with a slow disk operation until a call
// waits for it. The call must return whether that operation succeeds or fails.
func TestDiskErrorEndsWaits(t *testing.T) {
	apply := func(m *Disk) error {
		next := m.Position()
		next.Index++
		err := m.Apply([]group.Entry{{}}, next)
		if advanced := m.Position().Index == next.Index; advanced != (err == nil) {
			t.Errorf("Apply returned %v; the position has advanced: %t", err, advanced)
		}
		return err
	}
	flush := func(m *Disk) error { return errors.Join(apply(m), m.Flush()) }
	for name, c := range map[string]struct {
		slow simdisk.OpKind
		call func(*Disk) error
		// The slow operation ends shortly after waits reports true. The next calls, as many as
		// within, must include one that waits for it.
		waits  func(*database) bool
		within int
	}{
		"flush":          {simdisk.OpCreate, flush, func(*database) bool { return true }, 1},
		"full memtables": {simdisk.OpCreate, apply, (*database).isBacklogged, 200},
		"deep L0":        {simdisk.OpRead, flush, (*database).isBacklogged, 1},
	} {
		for _, diskErr := range []error{nil, simdisk.ErrInput} {
			t.Run(fmt.Sprint(name, ",", diskErr), func(t *testing.T) {
				fs := simdisk.New(simdisk.Options{})
				m := testDisk(t, fs, diskWith(DiskOptions{MemTableBytes: 64 << 10}))
				defer m.Close()
				slow, resume := context.WithCancel(t.Context())
				defer resume()
				fs.SetHook(func(op simdisk.Op) error {
					if op.Kind != c.slow || !strings.HasSuffix(op.Path, ".sst") {
						return nil
					}
					<-slow.Done()
					return diskErr
				})
				var err error
				for err == nil && !c.waits(m.current.db) {
					err = c.call(m)
				}
				time.AfterFunc(20*time.Millisecond, resume)
				for i := 0; i < c.within && err == nil; i++ {
					err = c.call(m)
				}
				if waited := slow.Err() != nil; !waited || !errors.Is(err, diskErr) {
					t.Errorf("the last call returned %v; waited for the disk: %t", err, waited)
				}
			})
		}
	}
}
