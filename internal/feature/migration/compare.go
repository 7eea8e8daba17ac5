package migration

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"time"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// fingerprint identifies the data of an etcd member. It changes when etcd appends to its
// WAL or the database is replaced. It does not depend on the layout of the database file,
// so defragmentation and failed starts leave it unchanged.
func fingerprint(from *etcddir.Directory) (string, error) {
	sum, log := sha256.New(), from.Log
	var buf []byte
	numbers := func(all ...uint64) {
		buf = buf[:0]
		for _, n := range all {
			buf = binary.BigEndian.AppendUint64(buf, n)
		}
		sum.Write(buf)
	}
	numbers(log.Cluster, log.Member, log.Term, log.Vote, log.Commit, log.Last, from.Index)
	err := from.Database.Revisions(func(r etcdsnap.Revision) error {
		numbers(uint64(r.Main), uint64(r.Sub), uint64(r.KV.Version), uint64(r.KV.Lease),
			uint64(len(r.KV.Key)), uint64(len(r.KV.Value)))
		sum.Write(r.KV.Key)
		sum.Write(r.KV.Value)
		return nil
	})
	return hex.EncodeToString(sum.Sum(nil)[:16]), err
}

// logSummary is what the Raft log of a migrated member records about the migration.
type logSummary struct {
	// migratedAt is the end of the second in which the migration began.
	migratedAt time.Time
	// last and term are the last index and the current term right after the migration.
	// Both are 0 once that part of the log has been discarded.
	last, term uint64
	// advanced is set if Kvorum has appended to the log since.
	advanced bool
}

// summarizeLog reads the Raft log of a stopped or running member. The records with the first boot
// number are the ones that the migration wrote.
func summarizeLog(files etcdFiles, dir string) (s logSummary, err error) {
	err = raftlog.Inspect(files.fs, dir, func(r raftlog.Record) error {
		first := raftlog.FirstBoot(r.Boot)
		s.migratedAt = raftlog.JoinTime(first).Add(time.Second)
		switch {
		case r.Boot != first:
			s.advanced = s.advanced || s.last == 0 || r.Type == "entry" || r.Type == "snapshot"
		case r.Type == "entry", r.Type == "snapshot":
			s.last = r.Index
		case r.Type == "hardstate":
			s.term = r.Term
		case r.Type == "checkpoint":
			s.last, s.term = r.Index, r.Term
		}
		return nil
	})
	return s, err
}

// unchanged reports whether etcd's files still contain exactly the data that was migrated, and
// returns their fingerprint. path is the data directory.
func (f etcdFiles) unchanged(
	from *etcddir.Directory, path string, id datadir.Identity, log logSummary,
) (same bool, digest string, err error) {
	if digest, err = fingerprint(from); err != nil {
		return false, "", err
	}
	if id.Etcd.Fingerprint != "" {
		return digest == id.Etcd.Fingerprint, digest, nil
	}
	// Release 8451e20 recorded no fingerprint. Compare log positions, modification times and
	// bbolt's transaction ID instead.
	last, term := max(from.Log.Last, from.Index), max(from.Log.Term, from.Term)
	switch {
	case !sameMember(from, id), log.last != 0 && (last != log.last || term != log.term):
		return false, digest, nil
	case log.last != 0 && term > 1: // all restored snapshots end at the same entry of term 1
		return true, digest, nil
	}
	// Modification times count only if they have not been reset by copying the directory.
	// The lock file is created before the migration and never written.
	if !log.migratedAt.IsZero() && !f.modifiedAfter(log.migratedAt, f.fs.PathJoin(path, "LOCK")) {
		l, err := f.list()
		if err != nil || f.modifiedAfter(log.migratedAt, joinAll(f.fs, f.wal, l.wal)...) {
			return false, digest, err
		}
		if f.modifiedAfter(log.migratedAt, f.database()) {
			return true, digest, nil // only etcdutl writes the database and not the WAL
		}
	}
	return from.Database.TxID() == id.Etcd.Database, digest, nil
}

func sameMember(from *etcddir.Directory, id datadir.Identity) bool {
	return from.Log.Cluster == id.Cluster && from.Log.Member == uint64(id.Member)
}

// modifiedAfter reports whether one of the files is newer than t, or cannot be examined.
func (f etcdFiles) modifiedAfter(t time.Time, paths ...string) bool {
	for _, path := range paths {
		if info, err := f.fs.Stat(path); err != nil || info.ModTime().After(t) {
			return true
		}
	}
	return false
}
