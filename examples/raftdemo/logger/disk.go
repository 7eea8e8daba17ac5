package main

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync/atomic"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
	"github.com/kvorum/kvorum/examples/raftdemo/records"
	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/replica/archive"
)

// diskWrites is the last write of each record of a diskstorage group. It is on disk,
// because all members of a group have the same kind of state.
type diskWrites struct {
	export   *export      // nil for none
	recorded atomic.Int64 // since it was last asked
}

// apply is the function of a host.OnDisk.
func (w *diskWrites) apply(b *host.Batch, data []byte) ([]byte, error) {
	c, err := records.Parse(data, b.Index())
	if err != nil {
		return nil, err
	}
	exports := w.export != nil && w.catchUp(&b.Reader, c.ID)
	at := records.Apply(b, c)
	if exports {
		w.export.write(c.Command, at.Nth)
	}
	w.recorded.Add(1)
	return nil, nil
}

// catchUp tells whether the export can take a command of the entry at an index.
//
// A state on disk is not told when the group's replaces it. That shows here: it has a
// command that the export lacks. So it has when a power cut has taken the export's end.
// Then the export begins anew with the state.
func (w *diskWrites) catchUp(state *host.Reader, index uint64) bool {
	newest := newestOf(state, index-1)
	if w.export.log.Has(newest.Index, newest.Nth) {
		return true
	}
	if newest.Index == index {
		return false // a state stands for whole entries: the next one begins anew
	}
	err := w.export.restart(func(to io.Writer) error {
		return eachRecord(state, newest.Index, func(c command.Command) error {
			_, err := to.Write(c.AppendRecord(nil))
			return err
		})
	})
	if err != nil { // not for apply to return: the group has not refused the command
		w.export.failed(err)
		w.export = nil
	}
	return err == nil
}

// retraceDisk fills an interval out of the archive of a diskstorage group. The base state
// is read before the first command, or at the end if none comes.
func (r *recording) retraceDisk(ctx context.Context, after, to archive.Point, i *interval) error {
	begun := false
	begin := func(base *host.Reader) error {
		if begun {
			return nil
		}
		begun = true
		return eachRecord(base, newestOf(base, uint64(after.Index)).Index, i.add)
	}
	disk := host.OnDisk(func(b *host.Batch, data []byte) ([]byte, error) {
		if err := begin(&b.Reader); err != nil {
			return nil, err // as all that i cannot write, it comes again at its finish
		}
		c, err := records.Parse(data, b.Index())
		if err != nil {
			return nil, err
		}
		return nil, i.add(c.Command)
	})
	if err := r.retrace(ctx, after, to, disk); err != nil {
		return err
	}
	return errors.Join(disk.View(begin), disk.Forget())
}

// newestOf is where the last command of a state is. An earlier diskstorage has kept no
// index: its state gets latest, which none of its commands is behind.
func newestOf(state *host.Reader, latest uint64) records.Position {
	at := records.Newest(state)
	if at.Index == 0 && at.Count > 0 {
		at.Index = latest
	}
	return at
}

// eachRecord calls visit for each record, as a command with an index that sets it.
func eachRecord(state *host.Reader, index uint64, visit func(command.Command) error) error {
	c := command.Command{ID: index, Op: command.Set}
	for n, value := range records.All(state) {
		c.Key, c.Value = strconv.FormatUint(n, 10), string(value)
		if err := visit(c); err != nil {
			return err
		}
	}
	return nil
}
