package restore

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

const formerTerm = 7

var (
	founders   = []store.Member{{ID: 1, Name: "a"}, {ID: 2, Name: "b"}, {ID: 3, Name: "c"}}
	enableAuth = []proto.Message{
		&pb.AuthUserAddRequest{Name: "root"},
		&pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}, &pb.AuthEnableRequest{},
	}
)

// testMember is an open data directory, without a running member.
type testMember struct {
	Member
	stopped
	t *testing.T
}

// bootstrap creates a member of an empty cluster in the directory "data".
func bootstrap(t *testing.T) *testMember {
	m := &testMember{t: t, Member: Member{
		DataDir: "data", Name: "a", Members: founders, Position: FirstPosition(founders),
		Store: options(vfs.NewMem(), "data"), SegmentBytes: 64 << 10,
	}}
	must(t, datadir.Make(m.Store.FS, m.DataDir, func(dir *datadir.Dir) error {
		id, opts := m.Identity(), m.Store
		id.Complete, opts.Dir = true, dir.StatePath()
		return errors.Join(store.Create(opts, m.Position, founders),
			m.createLog(dir.LogPath(), id, m.Position), dir.Write(id))
	}))
	m.open()
	return m
}

func options(fs vfs.FS, dataDir string) store.Options {
	return store.Options{
		FS: fs, Dir: datadir.StatePath(fs, dataDir), Deterministic: true,
		MemTableBytes: 256 << 10, BlockCacheBytes: 1 << 20, ValueCacheBytes: 1,
	}
}

func (m *testMember) open() {
	opts := logOptions(m.Store.FS, m.DataDir, m.Identity())
	opts.SegmentSizeBytes = m.SegmentBytes
	log, logErr := raftlog.Open(opts)
	db, err := store.Open(m.Store)
	must(m.t, logErr, err)
	m.stopped = stopped{db, log}
	m.t.Cleanup(func() { _ = stopped{db, log}.close() })
}

// append adds one entry to the Raft log, and does not apply it.
func (m *testMember) append(requests ...proto.Message) {
	index := uint64(m.highest().Index)
	batch := group.Batch{Origin: group.Origin{Member: 1, Boot: 1, Seq: index}}
	for _, r := range requests {
		data, err := command.Encode(command.Of(r))
		must(m.t, err)
		batch.Commands = append(batch.Commands, data)
	}
	hard := hardStateAt(group.Position{Index: 1, Term: formerTerm})
	must(m.t, m.log.Append(raftlog.Batch{HardState: hard, Sync: true,
		Entries: []*raftpb.Entry{{Index: new(index + 1), Term: hard.Term, Data: batch.Encode()}}}))
}

// write appends an entry, applies it and makes the result durable.
func (m *testMember) write(requests ...proto.Message) {
	m.append(requests...)
	must(m.t, m.replay(m.t.Context()), m.store.Flush(), m.store.CopyMetadata())
}

func put(key, value string) proto.Message {
	return &pb.PutRequest{Key: []byte(key), Value: []byte(value)}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// hasOnly reports whether texts has one element that contains want, or none if want is empty.
func hasOnly(texts []string, want string) bool {
	if want == "" {
		return len(texts) == 0
	}
	return len(texts) == 1 && strings.Contains(texts[0], want)
}

func TestRecoveredMemberSupersedesTheFormerCluster(t *testing.T) {
	for _, name := range []string{"in place", "lost log", "lost database", "new directory"} {
		m := bootstrap(t)
		m.write(put("key", "value"))
		must(t, m.close())
		fs, from, usedTerm := m.Store.FS, Directory{Path: m.DataDir}, group.Term(formerTerm)
		j := &Job{Plan: restoreplan.New(), Source: from}
		switch name {
		case "lost log":
			j.Source, usedTerm = Salvage{Directory: from}, formerTerm+maxLostTerms
			must(t, raftlog.Remove(fs, m.Identity().LogPath(fs, m.DataDir)))
			if got := (stopped{store: m.store}).term(); got != usedTerm {
				t.Errorf("term %d does not cover the elections in a lost log", got)
			}
		case "lost database":
			j.Source = Salvage{Directory: from, Founders: founders}
			must(t, fs.RemoveAll(m.Store.Dir))
		}
		if name == "new directory" {
			m.Continues = m.Identity().Cluster
			m.DataDir, m.Store, m.Members = "new", options(fs, "new"), founders[:1]
			must(t, m.Create(t.Context(), j))
		} else {
			_, err := Survivor{DataDir: m.DataDir, Store: m.Store}.Recover(t.Context(), j)
			must(t, err)
		}
		m.open()
		pos := m.store.Position()
		if pos.Index != 2+restoreplan.RevisionBump || pos.Term <= usedTerm ||
			m.term() != pos.Term ||
			!slices.Equal(pos.Config.Voters, []group.MemberID{1}) || j.Lineage == "" {
			t.Errorf("%s: resumes at %+v in term %d, lineage %q", name, pos, m.term(), j.Lineage)
		}
		if m.store.Keys() != 1 || m.store.Revision() != 2+restoreplan.RevisionBump {
			t.Errorf("%s: %d keys at revision %d", name, m.store.Keys(), m.store.Revision())
		}
	}
}
