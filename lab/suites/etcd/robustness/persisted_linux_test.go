package robustness

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	etcddatadir "go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// entryID identifies an entry in all members' logs, by Raft's Log Matching Property.
type entryID struct{ index, term uint64 }

// linkedEntry is an entry with the ID of its predecessor.
type linkedEntry struct {
	*raftpb.Entry
	previous entryID
}

// mergedLog holds every entry that any member has stored, including overwritten ones. No single
// member need have the whole log, because members join late and receive snapshots.
type mergedLog struct {
	entries map[entryID]linkedEntry
	// fromEtcd holds the entries from before a migration.
	fromEtcd map[entryID]linkedEntry
	// snapshots counts the snapshots after the initial state that members have recorded.
	snapshots int
}

// readLogs reads all Raft logs and etcd WALs below the directories of stopped members.
func readLogs(dirs []string) (*mergedLog, error) {
	l := &mergedLog{entries: map[entryID]linkedEntry{}, fromEtcd: map[entryID]linkedEntry{}}
	readers := map[string]func(string) error{}
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			switch parent := filepath.Dir(path); {
			case filepath.Base(parent) == "log" &&
				(strings.HasSuffix(path, ".seg") || strings.HasSuffix(path, ".log")):
				readers[parent] = l.addRaftLog
			case strings.HasSuffix(path, "-0000000000000000.wal"):
				readers[parent] = l.addEtcdWAL
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	for dir, read := range readers {
		if err := read(dir); err != nil {
			return nil, fmt.Errorf("read %s: %w", dir, err)
		}
	}
	return l, nil
}

func (l *mergedLog) addRaftLog(dir string) error {
	terms := map[uint64]uint64{} // of the member's log so far, by index
	return raftlog.Inspect(vfs.Default, dir, func(r raftlog.Record) error {
		switch r.Type {
		case "checkpoint":
			terms[r.Index] = r.LastTerm
		case "snapshot":
			terms[r.Index] = r.Term
			if r.Index > 1 {
				l.snapshots++
			}
		case "entry":
			terms[r.Index] = r.Term
			kind := raftpb.EntryNormal
			if r.Config {
				kind = raftpb.EntryConfChangeV2
			}
			id := entryID{r.Index, r.Term}
			return l.add(newEntry(id, kind, bytes.Clone(r.Data), terms[r.Index-1]))
		}
		return nil
	})
}

// openArchive opens a continuous backup that has at least one base snapshot.
func openArchive(ctx context.Context, dir string) (archive.Store, *archive.Catalog, error) {
	store, err := archive.OpenDirectory(dir, false)
	if err != nil {
		return nil, nil, err
	}
	catalog, err := archive.Load(ctx, store)
	if err == nil && catalog.Last() == nil {
		err = errors.New("the archive has no base snapshot")
	}
	return store, catalog, err
}

// addArchive adds the entries that follow the first base snapshot of a continuous backup.
func (l *mergedLog) addArchive(ctx context.Context, dir string) error {
	store, catalog, err := openArchive(ctx, dir)
	if err != nil {
		return err
	}
	first := archive.Point{Index: catalog.Last().Bases[0].Index}
	_, err = catalog.Replay(ctx, store, first, archive.Point{}, &archiveReader{log: l}, nil)
	return err
}

// archiveReader adds the entries of a restore to a mergedLog.
type archiveReader struct {
	archive.State // nil: a restore of the newest state calls only the methods below
	log           *mergedLog
	term          uint64 // of the last entry
}

func (a *archiveReader) Begin(_ group.Index, term group.Term, base io.Reader) error {
	a.term = uint64(term)
	_, err := io.Copy(io.Discard, base)
	return err
}

func (a *archiveReader) Apply(entries []*raftpb.Entry) error {
	for _, e := range entries {
		id := entryID{e.GetIndex(), e.GetTerm()}
		if err := a.log.add(newEntry(id, e.GetType(), bytes.Clone(e.Data), a.term)); err != nil {
			return err
		}
		a.term = id.term
	}
	return nil
}

// add adds an entry, which must equal every other copy of it.
func (l *mergedLog) add(e linkedEntry) error {
	id := entryID{e.GetIndex(), e.GetTerm()}
	if other, ok := l.entries[id]; ok &&
		(other.previous != e.previous || !bytes.Equal(other.Data, e.Data)) {
		return fmt.Errorf("the copies of the entry at index %d, term %d differ", id.index, id.term)
	}
	l.entries[id] = e
	return nil
}

// addEtcdWAL adds each request as a batch of one command. The migration scenarios do not change the
// membership, so configuration entries become empty ones.
func (l *mergedLog) addEtcdWAL(dir string) error {
	_, entries, err := report.ReadAllWALEntries(zap.NewNop(), dir)
	terms := map[uint64]uint64{}
	for _, e := range entries {
		var data []byte
		if e.GetType() == raftpb.EntryNormal && len(e.Data) > 0 {
			data = group.Batch{Commands: [][]byte{e.Data}}.Encode()
		}
		id := entryID{e.GetIndex(), e.GetTerm()}
		terms[id.index] = id.term
		l.fromEtcd[id] = newEntry(id, raftpb.EntryNormal, data, terms[id.index-1])
	}
	return err
}

func newEntry(id entryID, kind raftpb.EntryType, data []byte, previousTerm uint64) linkedEntry {
	return linkedEntry{
		&raftpb.Entry{Index: &id.index, Term: &id.term, Type: &kind, Data: data},
		entryID{id.index - 1, previousTerm},
	}
}

// committed returns the log of the last leader from index 2, which follows the initial state. That
// log contains the last write of the run, and therefore every committed request.
func (l *mergedLog) committed() ([]*raftpb.Entry, error) {
	if len(l.entries) == 0 {
		return nil, errors.New("no member has a Raft log")
	}
	id := slices.MaxFunc(slices.Collect(maps.Keys(l.entries)), func(a, b entryID) int {
		return cmp.Or(cmp.Compare(a.term, b.term), cmp.Compare(a.index, b.index))
	})
	var entries []*raftpb.Entry
	for id.index > 1 {
		e := cmp.Or(l.entries[id], l.fromEtcd[id])
		if e.Entry == nil {
			return nil, fmt.Errorf("no log has the entry at index %d, term %d", id.index, id.term)
		}
		entries, id = append(entries, e.Entry), e.previous
	}
	slices.Reverse(entries)
	return entries, nil
}

// persistedRequests returns the committed requests in order. It writes them to an etcd WAL in
// dataDir, so that etcd's parser converts them to its model.
func (l *mergedLog) persistedRequests(
	voters []group.MemberID, dataDir string,
) ([]model.EtcdRequest, error) {
	entries, err := l.committed()
	if err != nil {
		return nil, err
	}
	// The replay unpacks the batches, and drops those that were proposed more than once.
	requests := &requestRecorder{voters: voters}
	if err := core.NewReplay(requests).Replay(entries); err != nil {
		return nil, err
	}
	w, err := wal.Create(zap.NewNop(), etcddatadir.ToWALDir(dataDir), nil)
	if err != nil {
		return nil, err
	}
	state := &raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(len(requests.entries)))}
	if err := errors.Join(w.Save(state, requests.entries), w.Close()); err != nil {
		return nil, err
	}
	return report.PersistedRequests(zap.NewNop(), []string{dataDir})
}

// requestRecorder is a state machine that collects the clients' requests as etcd's log entries.
type requestRecorder struct {
	group.StateMachine // nil: a replay calls only the methods below
	voters             []group.MemberID
	entries            []*raftpb.Entry
}

func (r *requestRecorder) Position() group.Position {
	return group.Position{
		Index: 1, Term: 1, ConfigIndex: 1, Config: group.Configuration{Voters: r.voters},
	}
}

func (r *requestRecorder) CheckConfig(*group.ConfigChange) error { return nil }

func (r *requestRecorder) Apply(entries []group.Entry, _ group.Position) error {
	reader := command.NewReader()
	for _, e := range entries {
		for _, data := range e.Commands {
			c, err := reader.Read(data)
			if err != nil {
				return fmt.Errorf("decode a command of entry %d: %w", e.Index, err)
			}
			switch c.Operation.Request().(type) {
			case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.TxnRequest, *pb.CompactionRequest,
				*pb.LeaseGrantRequest, *pb.LeaseRevokeRequest:
				if data, err = proto.Marshal(c.Request); err != nil {
					return fmt.Errorf("encode a request of entry %d: %w", e.Index, err)
				}
				id := entryID{uint64(len(r.entries) + 1), 1}
				r.entries = append(r.entries, newEntry(id, raftpb.EntryNormal, data, 1).Entry)
			case command.Expiry:
				return fmt.Errorf("entry %d expires leases, which last two hours", e.Index)
			}
		}
	}
	return nil
}
