package membertest

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/replica"
)

// Member is an open member, with the parts that a feature can reach.
type Member struct {
	*member.Assembly
	// Config is the configuration without its defaults. A test may change it for the next start.
	Config member.Config
}

// SmallLog keeps the segments of the Raft log small, because they are allocated in advance.
var SmallLog = replica.Limits{SegmentBytes: 64 << 10}

// SoleConfig returns the configuration of a cluster's only member, in the directory "data".
func SoleConfig(fs vfs.FS) member.Config {
	return member.Config{
		FS: fs, DataDir: "data", Store: store.Options{Deterministic: true}, Limits: SmallLog,
	}
}

// Open is like member.Open. The caller must close the member.
func Open(cfg member.Config, features ...member.Feature) (*Member, error) {
	m := &Member{Config: cfg}
	if _, err := member.Open(cfg, append(slices.Clip(features), m.capture)...); err != nil {
		return nil, err
	}
	return m, nil
}

func (m *Member) capture(a *member.Assembly) error {
	m.Assembly = a
	return nil
}

// MustOpen opens a member that is closed at the end of the test.
func MustOpen(t *testing.T, cfg member.Config, features ...member.Feature) *Member {
	t.Helper()
	m, err := Open(cfg, features...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return m
}

// OpenReady is like MustOpen, and waits until the member is ready.
func OpenReady(t *testing.T, cfg member.Config, features ...member.Feature) *Member {
	t.Helper()
	m := MustOpen(t, cfg, features...)
	<-m.Ready()
	return m
}

// Supervisor returns the supervisor of the member's tasks.
func (m *Member) Supervisor() *supervisor.Supervisor { return m.Maintenance.Tasks }

// MustPut writes a key.
func (m *Member) MustPut(t *testing.T, key, value string) *pb.PutResponse {
	t.Helper()
	resp, err := m.Keys.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// HasFinding reports whether the member currently observes a health finding.
func (m *Member) HasFinding(code health.Code) bool {
	for _, observe := range m.Monitor.Inspector.Observers {
		for _, o := range observe() {
			if o.Code == code {
				return true
			}
		}
	}
	return false
}

// Shows waits until the member observes a finding, applies the remedy, and waits until the finding
// has cleared. It counts as the test of that code for health.TestEveryCodeIsTested.
func (m *Member) Shows(t *testing.T, remedy func(), code health.Code) {
	t.Helper()
	WaitFor(t, "the finding "+string(code), func() bool { return m.HasFinding(code) })
	remedy()
	WaitFor(t, "the end of "+string(code), func() bool { return !m.HasFinding(code) })
}

// SaveSnapshot returns the snapshot file that the member streams, and a reader for it.
func (m *Member) SaveSnapshot(t *testing.T) (file []byte, r *etcdsnap.Reader) {
	t.Helper()
	err := m.Snapshots.Snapshot(t.Context(), func(r *pb.SnapshotResponse) error {
		file = append(file, r.Blob...)
		if r.Version != local.StorageVersion {
			return fmt.Errorf("chunk has version %q, want %q", r.Version, local.StorageVersion)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	r, err = etcdsnap.NewReader("FILE", bytes.NewReader(file), int64(len(file)), false)
	if err == nil {
		err = r.CheckHash(nil, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return file, r
}

// Value returns the value of the key k in a stale read, or "" if the key does not exist.
func (m *Member) Value(t *testing.T) string {
	t.Helper()
	resp, err := m.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), Serializable: true})
	if err != nil {
		t.Fatal(err)
	}
	if len(resp.Kvs) == 0 {
		return ""
	}
	return string(resp.Kvs[0].Value)
}

// StopGracefully stops a member once another member is the leader. On a slow machine, a leader or
// a candidate may have engaged the witness at any time, and the other members could then not take
// over.
func (m *Member) StopGracefully(t *testing.T) {
	t.Helper()
	WaitFor(t, "another member is the leader", func() bool {
		err := m.Cluster.HandOver(t.Context())
		leader := m.Local.Engine.Leadership().Leader
		return err == nil && leader != 0 && leader != m.Local.ID()
	})
	_ = m.Close()
}
