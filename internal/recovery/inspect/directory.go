package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime/debug"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Directory is the data directory of a stopped member. It is not safe for concurrent use.
type Directory struct {
	Path string
	// Pair has the identity of the directory's member, and the location of its Raft log.
	datadir.Pair

	fs       vfs.FS
	lock     io.Closer
	isHost   bool
	recorded datadir.Identity
	// pairErr is set if it is unknown whether the Raft log is this directory's.
	pairErr error
}

// Open reads a directory's identity and takes a shared lock on it, so several inspections can run
// at once. It returns a wrapped datadir.ErrInUse while a member is running on the directory, and
// any error from datadir.ReadIdentity.
func Open(path string) (*Directory, error) {
	id, err := datadir.ReadIdentity(vfs.Default, path)
	if err != nil {
		return nil, err
	}
	return OpenAs(path, id)
}

// OpenAs is like Open, with an identity that the caller has read.
func OpenAs(path string, id datadir.Identity) (*Directory, error) {
	lock, err := datadir.LockToRead(path)
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w", path, err)
	}
	// One failed read must not be reported as corruption.
	d := &Directory{Path: path, recorded: id, fs: disk.Rereading(vfs.Default), lock: lock}
	_ = d.FindLog("") // Log returns the error, and the database is readable without the log
	d.isHost = d.detectHost()
	return d, nil
}

// FindLog repeats the search for the Raft log with a member's --wal-dir; see datadir.FindPair.
func (d *Directory) FindLog(walDir string) error {
	d.Pair, d.pairErr = datadir.FindPair(d.fs, d.Path, d.recorded, walDir)
	return d.pairErr
}

// OpenStopped is like Open, but adds a remedy to common errors.
func OpenStopped(path string) (*Directory, error) {
	dir, err := Open(path)
	switch {
	case errors.Is(err, datadir.ErrInUse):
		return nil,
			usage.Errorf("%w: stop the member first; to examine a running member, use \"kvorum "+
				"status\", or inspect a copy with \"kvorum snapshot save FILE\" and \"kvorum "+
				"snapshot status FILE\"", err)
	case errors.Is(err, datadir.ErrForeign):
		return nil, usage.Errorf("%w: specify the directory that was passed to the member's "+
			"--data-dir (with package host, its subdirectory of --raft_data_dir)", err)
	case errors.Is(err, fs.ErrPermission):
		return nil, usage.Errorf("%w: run this command as the user that runs the member", err)
	}
	return dir, err
}

// Close releases the lock.
func (d *Directory) Close() error { return d.lock.Close() }

// State opens and verifies the database; see store.Inspect. The caller must close the result.
func (d *Directory) State() (*store.Inspection, error) { return store.Inspect(d.storeOptions()) }

func (d *Directory) storeOptions() store.Options {
	return store.Options{
		FS: d.fs, Dir: datadir.StatePath(d.fs, d.Path),
		IndexBuildBytes: debug.SetMemoryLimit(-1) / 2,
	}
}

// Log summarizes a Raft log.
type Log struct {
	// First and Last are the indexes of the first and last entries, or 0 if the log is empty.
	First, Last uint64
	// Truncated is the last entry that a truncation in these segments has discarded, or 0.
	Truncated uint64
	// LastTerm is the term of the last entry. Of two logs, the one with the higher LastTerm is more
	// up to date; if the terms are equal, the longer one is. Without a majority of the logs, the
	// most up-to-date one can still lack entries up to another's Commit.
	LastTerm uint64
	// Term, Vote and Commit are the last recorded hard state.
	Term, Vote, Commit uint64
	// Starts is the number of times that the member was started.
	Starts uint64
	// Segments is the number of segment files. Records and Bytes count their used portion. Entries
	// and ConfigChanges count all entries read, including overwritten ones.
	Segments, Records, Entries, ConfigChanges int
	Bytes                                     int64
	// EndSegment and EndOffset locate the end of the last record.
	EndSegment string
	EndOffset  int64
}

// Log reads the Raft log and calls visit, if it is not nil, for each record. On an error, the
// summary covers the records read so far. The error comes from visit, or reports corruption with
// its file and offset, or that the log is not this directory's.
func (d *Directory) Log(visit func(raftlog.Record) error) (Log, error) {
	var l Log
	if err := cmp.Or(d.pairErr, d.CheckRead()); err != nil {
		return l, err
	}
	err := raftlog.Inspect(d.fs, d.Identity.LogPath(d.fs, d.Path), func(r raftlog.Record) error {
		l.add(r)
		if visit == nil {
			return nil
		}
		return visit(r)
	})
	return l, err
}

func (l *Log) add(r raftlog.Record) {
	if r.Segment != l.EndSegment {
		l.Segments++
	}
	l.Records++
	l.Bytes += r.Bytes
	l.Starts = max(l.Starts, raftlog.Starts(r.Boot))
	l.EndSegment, l.EndOffset = r.Segment, r.Offset+r.Bytes
	switch r.Type {
	case "hardstate":
		l.Term, l.Vote, l.Commit = r.Term, r.Vote, r.Commit
	case "checkpoint":
		l.Term, l.Vote, l.Commit, l.Last, l.LastTerm = r.Term, r.Vote, r.Commit, r.Index, r.LastTerm
	case "entry":
		l.Entries++
		if r.Config {
			l.ConfigChanges++
		}
		l.Last, l.LastTerm = r.Index, r.Term
		if l.First == 0 || r.Index < l.First {
			l.First = r.Index
		}
	case "snapshot":
		if r.Index >= l.Last {
			l.Last, l.LastTerm = r.Index, r.Term
		}
	case "truncate":
		if l.Truncated = r.Index; l.First != 0 {
			l.First = max(l.First, r.Index+1)
		}
	}
}

// Commands decodes the requests in an entry. It returns nil unless the record has a batch; a new
// leader's empty entry has none.
func (d *Directory) Commands(r raftlog.Record) ([]string, error) {
	if r.Type != "entry" || r.Config || len(r.Data) == 0 {
		return nil, nil
	}
	batch, err := group.DecodeBatch(r.Data)
	if err != nil {
		return nil, fmt.Errorf("entry %d: %w", r.Index, err)
	}
	out := make([]string, 0, len(batch.Commands))
	describe := command.Describe
	if d.isHost {
		describe = describeHostCommand
	}
	for _, c := range batch.Commands {
		out = append(out, describe(c))
	}
	return out, nil
}
