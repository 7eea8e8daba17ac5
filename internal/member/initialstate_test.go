package member

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// newCluster holds the configurations of three members that have not started yet, and a backup to
// restore on some of them.
type newCluster struct {
	l       *live
	backup  savedSnapshot
	configs []Config
}

func prepareCluster(t *testing.T) *newCluster {
	t.Helper()
	source, _ := newTestServer(t)
	source.mustPut(t, "k", "1")
	source.mustPut(t, "k", "2")
	s := &newCluster{l: &live{t: t}, backup: snapshotOf(t, source)}
	initial := make(map[string][]string)
	for range 3 {
		listener, url := s.l.listen()
		cfg := s.l.config(listener)
		initial[cfg.Name], cfg.InitialCluster = []string{url}, initial
		s.configs = append(s.configs, cfg)
	}
	return s
}

// restore imports the backup into an empty data directory for a member.
func (s *newCluster) restore(member int) {
	s.l.t.Helper()
	cfg := &s.configs[member]
	cfg.FS = vfs.NewMem()
	if _, err := importSnapshot(*cfg, s.backup, 0); err != nil {
		s.l.t.Fatal(err)
	}
}

func (s *newCluster) start(member int) *liveMember {
	s.l.t.Helper()
	m, err := s.l.restart(&liveMember{cfg: s.configs[member]}, nil)
	if err != nil {
		s.l.t.Fatal(err)
	}
	return m
}

func (m *liveMember) value(t *testing.T) string {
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

func (m *liveMember) mustStop(t *testing.T, says string) {
	t.Helper()
	<-m.Done() // relies on go test -timeout
	if err := m.Err(); !errors.Is(err, handshake.ErrInitialStateMismatch) ||
		!strings.Contains(err.Error(), says) {
		t.Errorf("%s stopped with %v, want it to contain %q", m.cfg.Name, err, says)
	}
}

// TestInitialStatesMustMatch restores a backup on only the first of three members. No member may
// serve. After the remedy in the error is applied, all must have the keys.
func TestInitialStatesMustMatch(t *testing.T) {
	s := prepareCluster(t)
	for _, cfg := range s.configs {
		_ = cfg.PeerListeners[0].Close() // start reopens this address
	}
	s.restore(0)
	first := s.start(0)
	second := s.start(1)
	second.mustStop(t, "m1 started with 1 key at revision 3. Nothing has been written yet")
	third := s.start(2)
	third.mustStop(t, "kvorum restore with the same --rev")
	third.mustStop(t, "Decide which restore point is correct")
	select {
	case <-first.Ready():
		t.Error("the first member is serving alone")
	case <-first.Done():
		t.Errorf("the first member stopped: %v", first.Err())
	default:
	}
	members := []*liveMember{first}
	for i, m := range []*liveMember{second, third} {
		if err := m.Close(); err != nil && !errors.Is(err, handshake.ErrInitialStateMismatch) {
			t.Error(err)
		}
		s.restore(i + 1)
		members = append(members, s.start(i+1))
	}
	for _, m := range members {
		<-m.Ready()
		if got := m.value(t); got != "2" {
			t.Errorf("%s has %q", m.cfg.Name, got)
		}
	}
}

func TestRemainingMemberReportsMismatch(t *testing.T) {
	s := prepareCluster(t)
	for _, cfg := range s.configs {
		_ = cfg.PeerListeners[0].Close()
	}
	s.restore(0)
	first := s.start(0)
	h := first.handshaker
	for _, peer := range first.Local.Members() {
		if peer.ID == first.Local.ID() {
			continue
		}
		for _, state := range []string{"1 0 0 false", h.EncodeInitialState()} {
			err := h.CheckInitialState(peer.ID, state)
			got := fmt.Sprint(h.Observe())
			if strings.Contains(got, "different data than "+peer.Name) != (err != nil) {
				t.Errorf("the handshake returned %v, but the member reports %s", err, got)
			}
		}
	}
}

// TestLateKeysAreNotLost bootstraps an empty cluster while the member with the backup is down. That
// member must stop and report where its keys are, even after the others have restarted.
func TestLateKeysAreNotLost(t *testing.T) {
	t.Parallel()
	s := prepareCluster(t)
	for _, cfg := range s.configs {
		_ = cfg.PeerListeners[0].Close()
	}
	s.restore(0)
	second, third := s.start(1), s.start(2)
	<-second.Ready()
	<-third.Ready()
	second.mustPut(t, "k", "new")
	for range 2 {
		late := s.start(0)
		late.mustStop(t, "Keep data, which holds them")
		if got := late.store.Revision(); got != 3 {
			t.Errorf("its keys are at revision %d", got)
		}
		_ = late.Close()
		for _, m := range []**liveMember{&second, &third} {
			if err := (*m).Close(); err != nil {
				t.Fatal(err)
			}
		}
		second, third = s.start(1), s.start(2)
		<-second.Ready()
		if got := second.value(t); got != "new" {
			t.Errorf("the cluster has %q", got)
		}
	}
}

// TestStartWithAFullDisk checks that a start succeeds even if the running flag cannot be saved.
func TestStartWithAFullDisk(t *testing.T) {
	l := &live{t: t}
	old := l.three(func() vfs.FS { return vfs.NewMem() })[0]
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	full := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasPrefix(filepath.Base(op.Path), "IDENTITY") {
			return syscall.ENOSPC
		}
		return nil
	})
	for _, fs := range []vfs.FS{errorfs.Wrap(old.cfg.FS, full), old.cfg.FS} {
		m, err := l.restart(old, func(cfg *Config) { cfg.FS = fs })
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(m.handshaker.EncodeInitialState(), " true") {
			t.Error("the cluster is not marked as running")
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
	id, err := datadir.ReadIdentity(old.cfg.FS, old.cfg.DataDir)
	if err != nil || !strings.HasSuffix(id.InitialState, " true") {
		t.Errorf("the flag was not saved with free disk space: %q, %v", id.InitialState, err)
	}
}
