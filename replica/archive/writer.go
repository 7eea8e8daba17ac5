package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// logBytes is the approximate maximum size of a log object, and partBytes is the size of a base
	// snapshot part.
	logBytes  = 4 << 20
	partBytes = 4 << 20
	// mergeCount is the number of small log objects that triggers a merge.
	mergeCount = 60
	// The small log objects of a burst of writes would wait for that count indefinitely. From
	// maxHeldBytes, they are merged after idleMergeDelay without a write, or at maxMergeDelay.
	maxHeldBytes   = 64 << 10
	idleMergeDelay = 10 * time.Second
	maxMergeDelay  = 2 * time.Minute
)

// errReadBack is returned when an object read back after a write has different content.
var errReadBack = errors.New("content differs from what was written")

// put writes an object and verifies it by reading it back.
func put(ctx context.Context, to Store, n name, data []byte) error {
	if err := to.Put(ctx, n.String(), data); err != nil {
		return fmt.Errorf("write %s: %w", n, err)
	}
	same, err := holds(ctx, to, n.String(), data)
	if err == nil && !same {
		err = errReadBack
	}
	if err != nil {
		return fmt.Errorf("read back %s: %w", n, err)
	}
	return nil
}

// retryDelays are the delays between the attempts of withRetries.
var retryDelays = []time.Duration{250 * time.Millisecond, time.Second, 4 * time.Second}

// withRetries repeats a request whose failure would discard a lot of work: without it, one 503
// among thousands of parts would restart a base snapshot from the beginning.
func withRetries(ctx context.Context, request func() error) error {
	err := request()
	for _, delay := range retryDelays {
		if err == nil || errors.Is(err, errBaseRemoved) || diskerr.IsFull(err) {
			break
		}
		if wait.For(ctx, delay); ctx.Err() != nil {
			break
		}
		err = request()
	}
	return err
}

func holds(ctx context.Context, s Store, name string, data []byte) (bool, error) {
	if c, ok := s.(Comparer); ok {
		return c.Holds(ctx, name, data)
	}
	back, err := s.Read(ctx, name)
	return bytes.Equal(back, data), err
}

// writer writes the log objects of one run. It is not safe for concurrent use.
type writer struct {
	to     Store
	budget *Budget
	run    uint32

	next   group.Index // first entry not yet written
	body   []byte      // concatenated bodies of small, for merging
	small  []name
	marked Mark // last mark written
	// firstSmallAt and lastSmallAt are the times at which those of small were written.
	firstSmallAt, lastSmallAt time.Time
	// merged receives the small logs that a merged log has replaced, for runRemover.
	merged chan []name
}

// write uploads entries as the next log object. marks must be in ascending order, starting at or
// after the first entry. The object includes the marks that fall on its entries and is named after
// the last of them.
func (w *writer) write(ctx context.Context, entries []*raftpb.Entry, marks []Mark) error {
	d, err := w.budget.acquire(ctx)
	if err != nil {
		return err
	}
	defer w.budget.release(d)
	size := 0
	for _, e := range entries {
		size += len(e.GetData()) + maxRecordOverhead
	}
	body := slices.Grow([]byte(d.records), size)
	n := name{kind: kindLog, run: w.run, first: w.next, mark: w.marked}
	for _, e := range entries {
		body = appendEntry(body, e)
		if len(marks) > 0 && uint64(marks[0].Index) == e.GetIndex() {
			n.mark, marks = marks[0], marks[1:]
			body = appendMark(body, n.mark)
		}
	}
	n.mark.Index = group.Index(entries[len(entries)-1].GetIndex())
	d.records.keep(body)
	isSmall := len(body) <= logBytes/2
	encoded := encodeObjectInto(d.encoded, n, body)
	d.encoded.keep(encoded)
	if !isSmall {
		body = nil // may be very large and is no longer needed
	}
	if err := put(ctx, w.to, n, encoded); err != nil {
		return err
	}
	w.next, w.marked = n.mark.Index+1, n.mark
	if !isSmall || len(w.body)+len(body) > logBytes {
		w.merge(ctx, d)
	}
	if !isSmall {
		return nil
	}
	w.lastSmallAt = time.Now()
	if len(w.small) == 0 {
		w.firstSmallAt = w.lastSmallAt
	}
	w.body, w.small = append(w.body, body...), append(w.small, n)
	if fits := w.budget.addMergeBytes(len(body)); !fits || len(w.small) == mergeCount {
		w.merge(ctx, d)
	}
	return nil
}

// isMergeOverdue reports whether memory is held for small log objects that too few have followed.
func (w *writer) isMergeOverdue() bool {
	isIdle := time.Since(w.lastSmallAt) >= idleMergeDelay
	return len(w.body) > maxHeldBytes && (isIdle || time.Since(w.firstSmallAt) >= maxMergeDelay)
}

// mergeIfOverdue frees that memory.
func (w *writer) mergeIfOverdue(ctx context.Context) error {
	if !w.isMergeOverdue() {
		return nil
	}
	d, err := w.budget.acquire(ctx)
	if err != nil {
		return err
	}
	defer w.budget.release(d)
	w.merge(ctx, d)
	return nil
}

// merge combines the small log objects into one. A failure only leaves extra objects behind.
func (w *writer) merge(ctx context.Context, d *objectBuffer) {
	if len(w.small) > 1 {
		all := w.small[len(w.small)-1]
		all.first = w.small[0].first
		encoded := encodeObjectInto(d.encoded, all, w.body)
		d.encoded.keep(encoded)
		if put(ctx, w.to, all, encoded) == nil {
			select {
			case w.merged <- w.small:
			default: // deletes are too slow; retention removes these logs later
			}
		}
	}
	w.forget()
}

// maxPendingMerges is the capacity of the queue that runRemover reads. Each element lists small log
// objects that were merged into one larger object and can now be deleted.
const maxPendingMerges = 64

// runRemover deletes the small log objects that a merge has replaced, until ctx is canceled. It
// runs in its own goroutine, so that slow deletes do not delay uploads. If a delete fails,
// retention removes the object later.
func runRemover(ctx context.Context, from Store, merged <-chan []name) {
	for {
		select {
		case <-ctx.Done():
			return
		case names := <-merged:
			for _, n := range names {
				if ctx.Err() == nil {
					_ = from.Remove(ctx, n.String())
				}
			}
		}
	}
}

// forget releases the buffered small log objects without merging them.
func (w *writer) forget() {
	w.budget.addMergeBytes(-len(w.body))
	w.body, w.small = nil, nil
}

// errBaseRemoved is returned when a newer writer has removed, or may remove, a snapshot's parts.
var errBaseRemoved = errors.New(
	"another member took over the archive and removed this incomplete base snapshot")

// writeBase uploads view as a base snapshot. If complete is not nil, it is called just before the
// manifest is written. On failure, writeBase removes the objects that it wrote.
func writeBase(
	ctx context.Context, to Store, budget *Budget, run uint32, at Mark, view group.View,
	complete func() error,
) (base Base, err error) {
	defer func() {
		if err != nil { // best effort; cleanUp removes any remainder
			names, _ := Base{Run: run, Mark: at}.objects(ctx, to)
			_ = removeInReverse(ctx, to, names)
			base = Base{}
		}
	}()
	p := &partWriter{
		ctx: ctx, to: to, budget: budget, name: name{kind: kindPart, run: run, mark: at},
	}
	defer p.release()
	term := uint64(view.Position().Term) // complete may close the view
	n, err := view.WriteTo(p)
	if err == nil {
		err = p.flush()
	}
	if err == nil && complete != nil {
		err = complete()
	}
	if err != nil {
		return base, err
	}
	head := p.name
	head.kind, head.part = kindManifest, 0
	note := manifest{Term: term, Parts: p.name.part, SizeBytes: n}
	err = withRetries(ctx, func() error { return put(ctx, to, head, encodeJSON(head, note)) })
	if err == nil {
		err = withRetries(ctx, func() error { return checkNotRemoved(ctx, to, p.name) })
	}
	return Base{Mark: at, Run: run, SizeBytes: p.sizeBytes, parts: p.name.part}, err
}

// checkNotRemoved returns errBaseRemoved if another writer has removed, or may still remove, the
// base snapshot whose last part is given.
func checkNotRemoved(ctx context.Context, in Store, lastPart name) error {
	if lastPart.part > 0 { // cleanup starts with the last part
		if _, err := in.Read(ctx, lastPart.String()); errors.Is(err, ErrNotExist) {
			return errBaseRemoved
		} else if err != nil {
			return err
		}
	}
	newest, err := newestRun(ctx, in, lastPart.run)
	if err == nil && newest > lastPart.run {
		return errBaseRemoved
	}
	return err
}

// partWriter splits a stream into parts and uploads them.
type partWriter struct {
	ctx    context.Context
	to     Store
	budget *Budget
	name   name // name of the last part written

	// buffer holds the incomplete part in its records, or is nil. The part counts toward the
	// budget, because all groups of a process may write their base snapshots at once.
	buffer    *objectBuffer
	sizeBytes int64
}

var _ io.Writer = (*partWriter)(nil)

func (p *partWriter) Write(b []byte) (_ int, err error) {
	for left := b; len(left) > 0; {
		if p.buffer == nil {
			if p.buffer, err = p.budget.acquire(p.ctx); err != nil {
				return 0, err
			}
		}
		part := &p.buffer.records
		n := min(len(left), partBytes-len(*part))
		*part, left = append(*part, left[:n]...), left[n:]
		if len(*part) == partBytes {
			if err := p.flush(); err != nil {
				return 0, err
			}
		}
	}
	return len(b), nil
}

func (p *partWriter) flush() error {
	d := p.buffer
	if d == nil {
		return nil
	}
	defer p.release()
	p.name.part++
	data := encodeObjectInto(d.encoded, p.name, d.records)
	d.encoded.keep(data)
	if err := checkSharedSpace(p.ctx, p.to, int64(len(data)), p.sizeBytes); err != nil {
		return err
	}
	p.sizeBytes += int64(len(data))
	return withRetries(p.ctx, func() error { return put(p.ctx, p.to, p.name, data) })
}

// release returns the buffer, if there is one.
func (p *partWriter) release() {
	if p.buffer != nil {
		p.buffer.records.keep(p.buffer.records)
		p.budget.release(p.buffer)
		p.buffer = nil
	}
}

// checkSharedSpace is disk.CheckSharedSpace for a store that may be a directory.
func checkSharedSpace(ctx context.Context, to Store, moreBytes, writtenBytes int64) error {
	dir, ok := localDir(to)
	if !ok {
		return nil
	}
	return disk.CheckSharedSpace(ctx, dir, moreBytes, writtenBytes)
}

// localDir returns the directory of a store, if it is one. The location identifies that through any
// wrapper, such as encryption, whereas the store's type does not.
func localDir(s Store) (path string, ok bool) { return s.String(), filepath.IsAbs(s.String()) }

// rounded truncates t to milliseconds, the precision of marks and object names.
func rounded(t time.Time) time.Time { return t.UTC().Truncate(time.Millisecond) }
