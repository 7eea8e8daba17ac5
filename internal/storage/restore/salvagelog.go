package restore

import (
	"context"
	"errors"
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// salvagedLog is the Raft log of a Salvage. It may be corrupt or missing, and is only read.
type salvagedLog raftlog.Options

// apply applies the readable entries that follow the position of a database, up to the index last.
func (log salvagedLog) apply(
	ctx context.Context, to *store.Store, last group.Index,
) (raftlog.Salvaged, error) {
	replay, pos := core.NewReplay(to), to.Position()
	return raftlog.Salvage(raftlog.Options(log), raftlog.Snapshot{Index: pos.Index, Term: pos.Term},
		func(e *raftpb.Entry) error {
			if group.Index(e.GetIndex()) > last {
				return nil
			}
			return errors.Join(replay.Replay([]*raftpb.Entry{e}), context.Cause(ctx))
		})
}

// catchUp applies the entries that the salvaged database lacks, and records what remains uncertain.
func (log salvagedLog) catchUp(ctx context.Context, l *Loaded, found *store.SalvageResult) error {
	revision, last := l.Store.Revision(), group.Index(math.MaxUint64)
	before := l.Store.Position().Index
	if found.OldPosition {
		last = 0
	}
	read, err := log.apply(ctx, l.Store, last)
	if err != nil {
		return fmt.Errorf("failed to replay the Raft log: %w", err)
	}
	pos := l.Store.Position()
	l.Highest = Highest{Index: max(read.Index, pos.Index), Term: max(read.Term, pos.Term)}
	note := func(format string, args ...any) {
		l.Salvaged.Notes = append(l.Salvaged.Notes, fmt.Sprintf(format, args...))
	}
	if found.OldMetadata {
		note("Users, roles and quotas may come from an older copy, so check them. Leases may be " +
			"lost, together with their keys.")
	}
	if pos.Index > before && hasLosses(found) {
		note("The writes after revision %d were applied again to incomplete data. A transaction "+
			"that depends on a lost value, or on such a transaction, may have had another result.",
			revision)
	}
	if found.OldPosition || !read.Complete {
		found.Uncertain, l.Highest.Term = l.Store.Revision(), l.Highest.Term+maxLostTerms
		note("The Raft log in %s is missing or cannot be applied in full, so any writes after "+
			"revision %d are lost.", log.Dir, found.Uncertain)
		if found.CopyErr != nil {
			l.Warnings = append(l.Warnings, unknownChanges(found.CopyErr))
		}
	}
	return nil
}

// rebuild replaces the salvaged database in opts.Dir with one that has lost nothing, if the log
// still begins at the bootstrap of the cluster. A later part of the log is of no use, because an
// entry does not record its revision.
func (log salvagedLog) rebuild(
	ctx context.Context, opts store.Options, found *store.SalvageResult,
) error {
	fs, rebuilt := opts.FS, opts
	rebuilt.Dir += ".rebuilt"
	defer func() { _ = fs.RemoveAll(rebuilt.Dir) }()
	salvaged, err := store.Open(opts)
	if err != nil {
		return err
	}
	same, err := log.reproduce(ctx, salvaged, rebuilt)
	if err = errors.Join(err, salvaged.Close()); err != nil || !same {
		return err
	}
	if err := fs.RemoveAll(opts.Dir); err != nil {
		return err
	}
	found.Lost, found.Uncertain = nil, 0
	return disk.Rename(fs, rebuilt.Dir, opts.Dir)
}

// reproduce applies the log to a new, empty database, and reports whether that yields the state
// that salvaged had. It does not if the cluster began with data, as after an import.
func (log salvagedLog) reproduce(
	ctx context.Context, salvaged *store.Store, opts store.Options,
) (same bool, err error) {
	pos := salvaged.Position()
	if pos.ConfigIndex != 1 { // the initial members are unknown
		return false, nil
	}
	if err := store.Create(opts, FirstPosition(salvaged.Members()),
		salvaged.Members()); err != nil {
		return false, err
	}
	s, err := store.Open(opts)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, s.Flush(), s.Close()) }()
	if _, err := log.apply(ctx, s, pos.Index); err != nil {
		return false, context.Cause(ctx) // the entries need not be valid for an empty database
	}
	return store.SameMetadata(salvaged, s)
}
