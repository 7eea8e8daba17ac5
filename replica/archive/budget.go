package archive

import (
	"context"
	"sync/atomic"
	"weak"
)

// Budget limits the memory used by all recorders in a process, regardless of the number of groups.
// It covers the objects being written and the small log objects waiting to be merged, and allows
// one restore test at a time. It is safe for concurrent use.
type Budget struct {
	// buffers has one element for each object that may be written now. Only a buffer in use is
	// reachable, so the garbage collector frees those of a past burst of writes.
	buffers chan weak.Pointer[objectBuffer]
	tests   chan struct{} // semaphore
	indexes chan struct{} // semaphore for Recorder.WriteIndex
	// mergeBytes is the total size of the small log objects that all recorders hold in memory.
	mergeBytes    atomic.Int64
	maxMergeBytes int64
}

// mergeBytesPerObject is the allowance for unmerged log objects, per object in a Budget.
const mergeBytesPerObject = logBytes

// NewBudget returns a Budget for writing the given number of objects concurrently. Each takes about
// 10 MiB, or twice the size of the largest entry if that is more.
func NewBudget(objects int) *Budget {
	b := &Budget{
		buffers: make(chan weak.Pointer[objectBuffer], objects), tests: make(chan struct{}, 1),
		indexes: make(chan struct{}, 1), maxMergeBytes: int64(objects) * mergeBytesPerObject,
	}
	for range objects {
		b.buffers <- weak.Pointer[objectBuffer]{}
	}
	return b
}

// objectBuffer holds the buffers for building one object.
type objectBuffer struct{ records, encoded reusableBuf }

// acquire waits for a free buffer, which the caller must release.
func (b *Budget) acquire(ctx context.Context) (*objectBuffer, error) {
	select {
	case last := <-b.buffers:
		if d := last.Value(); d != nil {
			return d, nil
		}
		return new(objectBuffer), nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (b *Budget) release(d *objectBuffer) { b.buffers <- weak.Make(d) }

// addMergeBytes adjusts the size of the unmerged log objects and reports whether it is within
// budget.
func (b *Budget) addMergeBytes(bytes int) bool {
	return b.mergeBytes.Add(int64(bytes)) <= b.maxMergeBytes
}

// reusableBuf is a buffer that is retained between uses unless it has grown unusually large.
type reusableBuf []byte

func (r *reusableBuf) keep(used []byte) {
	if *r = used[:0]; cap(used) > 2*logBytes {
		*r = nil
	}
}
