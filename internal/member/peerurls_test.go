package member_test

import (
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// moveMember restarts a member with a new peer URL in its flags.
func moveMember(
	l *membertest.Cluster, m *membertest.Member, change func(*member.Config),
) *membertest.Member {
	l.T.Helper()
	listener, url := l.Listen()
	again, err := l.Restart(&membertest.Member{Config: m.Config}, func(c *member.Config) {
		_ = c.PeerListeners[0].Close() // nothing listens at the old address
		c.PeerListeners = []net.Listener{listener}
		c.InitialClusterSet, c.InitialCluster = true, maps.Clone(c.InitialCluster)
		c.InitialCluster[c.Name] = []string{url}
		if change != nil {
			change(c)
		}
	})
	if err != nil {
		l.T.Fatal(err)
	}
	return again
}

// knowsOf reports whether m's member table has other's configured name and peer URLs.
func knowsOf(m *membertest.Member, other *membertest.Member) bool {
	row, _ := m.Local.MemberTable().Lookup(other.Local.ID())
	return row.Name == other.Config.Name &&
		slices.Equal(row.PeerURLs, other.Config.InitialCluster[other.Config.Name])
}

// TestMemberMoves restarts a member with a new address and name. It must announce both and keep its
// data.
func TestMemberMoves(t *testing.T) {
	l := membertest.NewCluster(t)
	members := l.StartThree(func() vfs.FS { return vfs.NewMem() })
	explicit := func(c *member.Config) { c.InitialClusterSet = true }
	for i, m := range members { // record the flags in the data directories
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		var err error
		if members[i], err = l.Restart(m, explicit); err != nil {
			t.Fatal(err)
		}
	}
	<-members[0].Ready()
	if err := members[0].Close(); err != nil {
		t.Fatal(err)
	}
	moved := moveMember(l, members[0], func(c *member.Config) {
		c.InitialCluster["other"] = c.InitialCluster[c.Name]
		delete(c.InitialCluster, c.Name)
		c.Name = "other"
	})
	<-moved.Ready()
	for _, m := range []*membertest.Member{moved, members[1], members[2]} {
		membertest.WaitFor(t, "all know the new address", func() bool { return knowsOf(m, moved) })
	}
	if got := moved.Value(t); got != "1" {
		t.Errorf("the key is %q", got)
	}

	// The new URLs are recorded, so that a later "member update" is not undone by the flags.
	membertest.WaitFor(t, "the data directory records the new URL", func() bool {
		id, err := moved.Dir.Read()
		return err == nil && id.PeerURLs == moved.Config.InitialCluster["other"][0]
	})
}

// TestRunningMemberKeepsItsPeerURL sends the request of a copy that started during an outage.
func TestRunningMemberKeepsItsPeerURL(t *testing.T) {
	l := membertest.NewCluster(t)
	members := l.StartThree(func() vfs.FS { return vfs.NewMem() })
	a, b := members[0], members[1]
	membertest.WaitFor(t, "the members are connected", func() bool {
		return a.Cluster.Ping(t.Context(), b.Local.ID()) == nil &&
			b.Cluster.Ping(t.Context(), a.Local.ID()) == nil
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
	l := membertest.NewCluster(t)
	members := l.StartThree(func() vfs.FS { return vfs.NewMem() })
	m := members[0]
	for _, guessed := range []bool{false, true} {
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		var err error
		m, err = l.Restart(m, func(c *member.Config) {
			if c.InitialClusterSet, c.PeerURLsInferred = true, guessed; guessed {
				c.InitialCluster = map[string][]string{c.Name: {"http://127.0.0.1:26499"}}
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if m.NewPeerURLs() != nil {
		t.Errorf("the member announces %q", m.NewPeerURLs())
	}
}

// TestAllMove changes the addresses of all members while the cluster is down.
func TestAllMove(t *testing.T) {
	l := membertest.NewCluster(t)
	members := l.StartThree(func() vfs.FS { return vfs.NewMem() })
	list := make(map[string][]string)
	for i, m := range members {
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		listener, url := l.Listen()
		list[m.Config.Name] = []string{url}
		cfg := &members[i].Config
		cfg.InitialCluster, cfg.InitialClusterSet = list, true
		cfg.PeerListeners = []net.Listener{listener}
		_ = listener.Close() // restart reopens this address
	}
	for i, m := range members {
		var err error
		if members[i], err = l.Restart(m, nil); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range members {
		<-m.Ready()
		if got := m.Value(t); got != "1" {
			t.Errorf("the key is %q", got)
		}
	}
}

// TestStaleFlags checks that unchanged flags do not undo "kvorum member update".
func TestStaleFlags(t *testing.T) {
	l := membertest.NewCluster(t)
	a := l.StartThree(func() vfs.FS { return vfs.NewMem() })[0]
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	var log membertest.LogBuffer
	a, err := l.Restart(a, func(c *member.Config) { c.InitialClusterSet = true })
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
	a, err = l.Restart(a, func(c *member.Config) {
		c.Logger = slog.New(slog.NewTextHandler(&log, nil))
	})
	if err != nil {
		t.Fatal(err)
	}
	if a.NewPeerURLs() != nil || log.Count("peer URLs set by kvorum member update") != 1 {
		t.Errorf("the member announces %v; its log: %v", a.NewPeerURLs(), &log)
	}
}

// TestStaleInitialCluster checks that a member that has changed its address does not revert when it
// is restarted with its old --initial-cluster.
func TestStaleInitialCluster(t *testing.T) {
	l := membertest.NewCluster(t)
	members := l.StartThree(func() vfs.FS { return vfs.NewMem() })
	explicit := func(c *member.Config) { c.InitialClusterSet = true }
	a := members[0]
	before := a.Config.InitialCluster[a.Config.Name]
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	a, err := l.Restart(a, explicit) // record the flags in the data directory
	if err != nil {
		t.Fatal(err)
	}
	<-a.Ready()
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	a = moveMember(l, a, nil)
	here := a.Config.InitialCluster[a.Config.Name]
	membertest.WaitFor(t, "the member records its new address", func() bool {
		id, err := a.Dir.Read()
		return err == nil && id.PeerURLs == here[0] && knowsOf(a, a)
	})
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	a, err = l.Restart(a, func(c *member.Config) {
		c.InitialCluster, c.ListenPeerURLs = maps.Clone(c.InitialCluster), here
		c.InitialCluster[c.Name] = before
	})
	if err != nil {
		t.Fatal(err)
	}
	if a.NewPeerURLs() != nil {
		t.Errorf("the member is at %q, but announces %q", here, a.NewPeerURLs())
	}
}

// TestPlainRestoreAnnouncesItsURL starts a sole member whose table has the default URL of a
// restore, although an earlier start has already recorded the flags.
func TestPlainRestoreAnnouncesItsURL(t *testing.T) {
	cfg, urls := membertest.SoleConfig(vfs.NewMem()), []string{"http://127.0.0.1:22001"}
	cfg.Name, cfg.InitialCluster, cfg.InitialClusterSet = "a", map[string][]string{"a": urls}, true
	for _, restored := range []bool{false, true} {
		s, err := membertest.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		<-s.Ready()
		membertest.WaitFor(t, "the peer URL of the flags", func() bool {
			own, _ := s.Local.MemberTable().Lookup(s.Local.ID())
			return slices.Equal(own.PeerURLs, urls)
		})
		if !restored {
			_, err = s.Cluster.Manager.UpdatePeerURLs(t.Context(), s.Local.ID(),
				[]string{member.RestoreDefaultURL})
		}
		if err = errors.Join(err, s.Close()); err != nil {
			t.Fatal(err)
		}
	}
}
