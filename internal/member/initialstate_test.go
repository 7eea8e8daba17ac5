package member_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// newCluster holds the configurations of three members that have not started yet, and a backup to
// restore on some of them.
type newCluster struct {
	l       *membertest.Cluster
	backup  map[string][]byte // the files of the data directory "backup"
	configs []member.Config
}

func prepareCluster(t *testing.T) *newCluster {
	t.Helper()
	cfg := membertest.SoleConfig(vfs.NewMem())
	cfg.DataDir = "backup"
	source := membertest.OpenReady(t, cfg)
	source.MustPut(t, "k", "1")
	source.MustPut(t, "k", "2")
	membertest.MustSucceed(t)(nil, source.Close())
	backup := membertest.ReadFiles(t, cfg.FS, cfg.DataDir, make(map[string][]byte))
	s := &newCluster{l: membertest.NewCluster(t), backup: backup}
	initial := make(map[string][]string)
	for range 3 {
		listener, url := s.l.Listen()
		cfg := s.l.Config(listener)
		initial[cfg.Name], cfg.InitialCluster = []string{url}, initial
		s.configs = append(s.configs, cfg)
	}
	return s
}

// restore creates the data directory of a member from the backup.
func (s *newCluster) restore(member int) {
	s.l.T.Helper()
	cfg := &s.configs[member]
	cfg.FS = membertest.DiskOf(s.l.T, s.backup)
	job := &restore.Job{
		Source: restore.Directory{Path: "backup"}, Revisions: restore.Revisions{Exact: true},
	}
	if _, err := membertest.Restore(s.l.T.Context(), *cfg, job); err != nil {
		s.l.T.Fatal(err)
	}
}

func (s *newCluster) start(member int) *membertest.Member {
	s.l.T.Helper()
	m, err := s.l.Restart(&membertest.Member{Config: s.configs[member]}, nil)
	if err != nil {
		s.l.T.Fatal(err)
	}
	return m
}

func mustStop(t *testing.T, m *membertest.Member, says string) {
	t.Helper()
	<-m.Done() // relies on go test -timeout
	if err := m.Err(); !errors.Is(err, handshake.ErrInitialStateMismatch) ||
		!strings.Contains(err.Error(), says) {
		t.Errorf("%s stopped with %v, want it to contain %q", m.Config.Name, err, says)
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
	mustStop(t, second, "m1 started with 1 key at revision 3. Nothing has been written yet")
	third := s.start(2)
	mustStop(t, third, "kvorum restore with the same --rev")
	mustStop(t, third, "Decide which restore point is correct")
	select {
	case <-first.Ready():
		t.Error("the first member is serving alone")
	case <-first.Done():
		t.Errorf("the first member stopped: %v", first.Err())
	default:
	}
	members := []*membertest.Member{first}
	for i, m := range []*membertest.Member{second, third} {
		if err := m.Close(); err != nil && !errors.Is(err, handshake.ErrInitialStateMismatch) {
			t.Error(err)
		}
		s.restore(i + 1)
		members = append(members, s.start(i+1))
	}
	for _, m := range members {
		<-m.Ready()
		if got := m.Value(t); got != "2" {
			t.Errorf("%s has %q", m.Config.Name, got)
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
	h := first.Handshaker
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
	second.MustPut(t, "k", "new")
	for range 2 {
		late := s.start(0)
		mustStop(t, late, "Keep data, which holds them")
		if got := late.Store.Revision(); got != 3 {
			t.Errorf("its keys are at revision %d", got)
		}
		_ = late.Close()
		for _, m := range []**membertest.Member{&second, &third} {
			if err := (*m).Close(); err != nil {
				t.Fatal(err)
			}
		}
		second, third = s.start(1), s.start(2)
		<-second.Ready()
		if got := second.Value(t); got != "new" {
			t.Errorf("the cluster has %q", got)
		}
	}
}

// TestStartWithAFullDisk checks that a start succeeds even if the running flag cannot be saved.
func TestStartWithAFullDisk(t *testing.T) {
	l := membertest.NewCluster(t)
	old := l.StartThree(func() vfs.FS { return vfs.NewMem() })[0]
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	full := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasPrefix(filepath.Base(op.Path), "IDENTITY") {
			return syscall.ENOSPC
		}
		return nil
	})
	for _, fs := range []vfs.FS{errorfs.Wrap(old.Config.FS, full), old.Config.FS} {
		m, err := l.Restart(old, func(cfg *member.Config) { cfg.FS = fs })
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(m.Handshaker.EncodeInitialState(), " true") {
			t.Error("the cluster is not marked as running")
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
	id, err := datadir.ReadIdentity(old.Config.FS, old.Config.DataDir)
	if err != nil || !strings.HasSuffix(id.InitialState, " true") {
		t.Errorf("the flag was not saved with free disk space: %q, %v", id.InitialState, err)
	}
}
