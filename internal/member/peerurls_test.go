package member

import (
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/integrity"
)

// waitFor polls until a condition holds.
func waitFor(t *testing.T, what string, is func() bool) {
	t.Helper()
	deadline := time.After(30 * time.Second)
	for !is() {
		select {
		case <-time.After(5 * time.Millisecond):
		case <-deadline:
			t.Fatal("timed out after 30 seconds: ", what)
		}
	}
}

// move restarts a member with a new peer URL in its flags.
func (l *live) move(m *liveMember, change func(*Config)) *liveMember {
	l.t.Helper()
	listener, url := l.listen()
	again, err := l.restart(&liveMember{cfg: m.cfg}, func(c *Config) {
		_ = c.PeerListeners[0].Close() // nothing listens at the old address
		c.PeerListeners = []net.Listener{listener}
		c.InitialClusterSet, c.InitialCluster = true, maps.Clone(c.InitialCluster)
		c.InitialCluster[c.Name] = []string{url}
		if change != nil {
			change(c)
		}
	})
	if err != nil {
		l.t.Fatal(err)
	}
	return again
}

// knowsOf reports whether m's member table has other's configured name and peer URLs.
func (m *liveMember) knowsOf(other *liveMember) bool {
	row, _ := m.Local.MemberTable().Lookup(other.Local.ID())
	return row.Name == other.cfg.Name &&
		slices.Equal(row.PeerURLs, other.cfg.InitialCluster[other.cfg.Name])
}

// TestMemberMoves restarts a member with a new address and name. It must announce both and keep its
// data.
func TestMemberMoves(t *testing.T) {
	l := &live{t: t}
	members := l.three(func() vfs.FS { return vfs.NewMem() })
	explicit := func(c *Config) { c.InitialClusterSet = true }
	for i, m := range members { // record the flags in the data directories
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		var err error
		if members[i], err = l.restart(m, explicit); err != nil {
			t.Fatal(err)
		}
	}
	<-members[0].Ready()
	if err := members[0].Close(); err != nil {
		t.Fatal(err)
	}
	moved := l.move(members[0], func(c *Config) {
		c.InitialCluster["other"] = c.InitialCluster[c.Name]
		delete(c.InitialCluster, c.Name)
		c.Name = "other"
	})
	<-moved.Ready()
	for _, m := range []*liveMember{moved, members[1], members[2]} {
		waitFor(t, "all know the new address", func() bool { return m.knowsOf(moved) })
	}
	if got := moved.value(t); got != "1" {
		t.Errorf("the key is %q", got)
	}

	// The new URLs are recorded, so that a later "member update" is not undone by the flags.
	waitFor(t, "the data directory records the new URL", func() bool {
		id, err := moved.dir.Read()
		return err == nil && id.PeerURLs == moved.cfg.InitialCluster["other"][0]
	})
}

// TestRunningMemberKeepsItsPeerURL sends the request of a copy that started during an outage.
func TestRunningMemberKeepsItsPeerURL(t *testing.T) {
	l := &live{t: t}
	members := l.three(func() vfs.FS { return vfs.NewMem() })
	a, b := members[0], members[1]
	waitFor(t, "the members are connected", func() bool {
		return a.Witness.Ping(t.Context(), b.Local.ID()) == nil &&
			b.Witness.Ping(t.Context(), a.Local.ID()) == nil
	})
	conn, err := a.Local.Conn(b.Local.ID())
	if err != nil {
		t.Fatal(err)
	}
	req := &pb.MemberUpdateRequest{ID: uint64(a.Local.ID()),
		PeerURLs: []string{"http://127.0.0.1:1"}}
	err = conn.Invoke(t.Context(), "/"+integrity.Service+"/Moved", req, new(emptypb.Empty))
	if err == nil || !strings.Contains(err.Error(), "responds at its recorded") {
		t.Errorf("got %v, expected a rejection", err)
	}
}

// TestListenURLsAreNotAnnounced checks that only explicitly configured peer URLs are announced. A
// listen address can differ from the reachable one, for example behind NAT.
func TestListenURLsAreNotAnnounced(t *testing.T) {
	t.Parallel()
	l := &live{t: t}
	members := l.three(func() vfs.FS { return vfs.NewMem() })
	m := members[0]
	for _, guessed := range []bool{false, true} {
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		var err error
		m, err = l.restart(m, func(c *Config) {
			if c.InitialClusterSet, c.PeerURLsInferred = true, guessed; guessed {
				c.InitialCluster = map[string][]string{c.Name: {"http://127.0.0.1:26499"}}
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if m.newPeerURLs != nil {
		t.Errorf("the member announces %q", m.newPeerURLs)
	}
}

// TestAllMove changes the addresses of all members while the cluster is down.
func TestAllMove(t *testing.T) {
	l := &live{t: t}
	members := l.three(func() vfs.FS { return vfs.NewMem() })
	list := make(map[string][]string)
	for i, m := range members {
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		listener, url := l.listen()
		list[m.cfg.Name] = []string{url}
		cfg := &members[i].cfg
		cfg.InitialCluster, cfg.InitialClusterSet = list, true
		cfg.PeerListeners = []net.Listener{listener}
		_ = listener.Close() // restart reopens this address
	}
	for i, m := range members {
		var err error
		if members[i], err = l.restart(m, nil); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range members {
		<-m.Ready()
		if got := m.value(t); got != "1" {
			t.Errorf("the key is %q", got)
		}
	}
}

// TestStaleFlags checks that unchanged flags do not undo "kvorum member update".
func TestStaleFlags(t *testing.T) {
	l := &live{t: t}
	a := l.three(func() vfs.FS { return vfs.NewMem() })[0]
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	var log logBuffer
	a, err := l.restart(a, func(c *Config) { c.InitialClusterSet = true })
	if err != nil {
		t.Fatal(err)
	}
	<-a.Ready()
	row, _ := a.Local.MemberTable().Lookup(a.Local.ID())
	before := row.PeerURLs
	row.PeerURLs = append([]string{"http://127.0.0.1:1"}, before...)
	if _, err := a.Cluster.Manager.Change(t.Context(), membership.Change{
		Set: []store.Member{row},
	}); err != nil {
		t.Fatal(err)
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	a, err = l.restart(a, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	if err != nil {
		t.Fatal(err)
	}
	if a.newPeerURLs != nil || log.count("peer URLs set by kvorum member update") != 1 {
		t.Errorf("the member announces %v; its log: %v", a.newPeerURLs, &log)
	}
}

// TestStaleInitialCluster checks that a member that has changed its address does not revert when it
// is restarted with its old --initial-cluster.
func TestStaleInitialCluster(t *testing.T) {
	l := &live{t: t}
	members := l.three(func() vfs.FS { return vfs.NewMem() })
	explicit := func(c *Config) { c.InitialClusterSet = true }
	a := members[0]
	before := a.cfg.InitialCluster[a.cfg.Name]
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	a, err := l.restart(a, explicit) // record the flags in the data directory
	if err != nil {
		t.Fatal(err)
	}
	<-a.Ready()
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	a = l.move(a, nil)
	here := a.cfg.InitialCluster[a.cfg.Name]
	waitFor(t, "the member records its new address", func() bool {
		id, err := a.dir.Read()
		return err == nil && id.PeerURLs == here[0] && a.knowsOf(a)
	})
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	a, err = l.restart(a, func(c *Config) {
		c.InitialCluster, c.ListenPeerURLs = maps.Clone(c.InitialCluster), here
		c.InitialCluster[c.Name] = before
	})
	if err != nil {
		t.Fatal(err)
	}
	if a.newPeerURLs != nil {
		t.Errorf("the member is at %q, but announces %q", here, a.newPeerURLs)
	}
}

// TestForcedEtcdDirectoryAnnouncesItsURL forces a new cluster from etcd's files of another machine.
// New members could not reach it at the old URL.
func TestForcedEtcdDirectoryAnnouncesItsURL(t *testing.T) {
	content, _ := etcdDir(t)
	cfg, urls := migrationConfig(diskOf(t, content)), []string{"http://127.0.0.1:22003"}
	cfg.ForceNewCluster, cfg.InitialClusterSet, cfg.InitialCluster["a"] = true, true, urls
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	waitFor(t, "the new peer URL", func() bool {
		own, _ := s.Local.MemberTable().Lookup(s.Local.ID())
		return slices.Equal(own.PeerURLs, urls)
	})
}

// TestPlainRestoreAnnouncesItsURL starts a sole member whose table has the default URL of a
// restore, although an earlier start has already recorded the flags.
func TestPlainRestoreAnnouncesItsURL(t *testing.T) {
	cfg := migrationConfig(vfs.NewMem())
	cfg.InitialClusterSet = true
	urls := cfg.InitialCluster["a"]
	for _, restored := range []bool{false, true} {
		s, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		<-s.Ready()
		waitFor(t, "the peer URL of the flags", func() bool {
			own, _ := s.Local.MemberTable().Lookup(s.Local.ID())
			return slices.Equal(own.PeerURLs, urls)
		})
		if !restored {
			_, err = s.Cluster.Manager.UpdatePeerURLs(t.Context(), s.Local.ID(),
				[]string{restoreDefaultURL})
		}
		if err = errors.Join(err, s.Close()); err != nil {
			t.Fatal(err)
		}
	}
}
