package faultfs

import (
	"iter"
	"os"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// ReadFault fails one read.
type ReadFault struct {
	remaining atomic.Int64
	err       atomic.Pointer[os.PathError]
}

// EachReadFault yields a ReadFault for the first read, then for the second, and so on. The last one
// fails nothing, because the loop's body has made fewer reads.
func EachReadFault() iter.Seq[*ReadFault] {
	return func(yield func(*ReadFault) bool) {
		for n := int64(1); ; n++ {
			f := new(ReadFault)
			f.remaining.Store(n)
			if !yield(f) || f.Err() == nil {
				return
			}
		}
	}
}

// On returns a view of fs that has the fault.
func (f *ReadFault) On(fs vfs.FS) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() != errorfs.OpIsRead || f.remaining.Add(-1) != 0 {
			return nil
		}
		f.err.Store(&os.PathError{Op: "read", Path: op.Path, Err: syscall.EIO})
		return f.Err()
	}))
}

// Err returns the error that was injected, or nil.
func (f *ReadFault) Err() error {
	if err := f.err.Load(); err != nil {
		return err
	}
	return nil
}
