package membertest

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Cluster starts real members that are connected over loopback. They stop at the end of the test.
type Cluster struct {
	T        *testing.T
	features []member.Feature
	n        int // number of configurations so far
}

// NewCluster returns a Cluster without members. Each member gets the features.
func NewCluster(t *testing.T, features ...member.Feature) *Cluster {
	return &Cluster{T: t, features: features}
}

// Open starts a member.
func (l *Cluster) Open(cfg member.Config) *Member {
	l.T.Helper()
	return MustOpen(l.T, cfg, l.features...)
}

// Config returns the configuration of the next member, which is named m1, m2 and so on.
func (l *Cluster) Config(listener net.Listener) member.Config {
	l.n++
	return member.Config{
		Name: fmt.Sprint("m", l.n), DataDir: "data", FS: vfs.NewMem(),
		PeerListeners: []net.Listener{listener},
		Tuning:        member.Tuning{TickInterval: 20 * time.Millisecond},
		Store:         store.Options{Deterministic: true},
		Limits:        SmallLog,
	}
}

// Listen opens a listener on a free port. An idle connection reserves the port until the end of the
// test, so that the kernel does not assign it to another socket while the listener is closed.
func (l *Cluster) Listen() (net.Listener, string) {
	l.T.Helper()
	listener := l.ListenAt("127.0.0.1:0")
	dialed, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		l.T.Fatal(err)
	}
	accepted, err := listener.Accept()
	if err != nil {
		l.T.Fatal(err)
	}
	l.T.Cleanup(func() { _, _ = dialed.Close(), accepted.Close() })
	return listener, "http://" + listener.Addr().String()
}

// ListenAt opens a listener on an address.
func (l *Cluster) ListenAt(address string) net.Listener {
	l.T.Helper()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		l.T.Fatal(err)
	}
	return listener
}

// Bootstrap starts a new cluster with one member for each configuration function.
func (l *Cluster) Bootstrap(configure ...func(*member.Config)) (all []*Member) {
	initial, configs := map[string][]string{}, []member.Config{}
	for _, f := range configure {
		listener, url := l.Listen()
		cfg := l.Config(listener)
		cfg.InitialCluster, initial[cfg.Name] = initial, []string{url}
		f(&cfg)
		configs = append(configs, cfg)
	}
	for _, cfg := range configs {
		cfg.InitialCluster = maps.Clone(cfg.InitialCluster)
		all = append(all, l.Open(cfg))
	}
	return all
}

// StartThree starts a cluster of three that has the key k, and returns its members.
func (l *Cluster) StartThree(mem func() vfs.FS) []*Member {
	l.T.Helper()
	onDisk := func(cfg *member.Config) { cfg.FS = mem() }
	out := l.Bootstrap(onDisk, onDisk, onDisk)
	for _, m := range out {
		<-m.Ready()
	}
	out[0].MustPut(l.T, "k", "1")
	return out
}

// Join starts member id with an empty state.
func (l *Cluster) Join(
	at *Member, id group.MemberID, listener net.Listener, url string,
) *Member {
	l.T.Helper()
	cfg := l.Config(listener)
	cfg.InitialCluster = map[string][]string{cfg.Name: {url}}
	cfg.InitialIDs, cfg.ClusterID = map[string]uint64{cfg.Name: uint64(id)}, at.Local.ClusterID()
	dir, err := datadir.Open(cfg.FS, cfg.DataDir)
	if err != nil {
		l.T.Fatal(err)
	}
	if err := errors.Join(
		store.Create(store.Options{FS: cfg.FS, Dir: datadir.StatePath(cfg.FS, cfg.DataDir)},
			group.Position{}, at.Local.Members()),
		func() error {
			log, err := raftlog.Create(raftlog.Options{
				FS: cfg.FS, Dir: datadir.LogPath(cfg.FS, cfg.DataDir), SegmentSizeBytes: 64 << 10,
				Logger:   cfg.WithDefaults().Logger,
				Identity: raftlog.Identity{Cluster: at.Local.ClusterID(), Member: id},
			}, raftlog.Snapshot{})
			if err != nil {
				return err
			}
			return log.Close()
		}(),
		dir.Write(datadir.Identity{Cluster: at.Local.ClusterID(), Member: id, Name: cfg.Name}),
		dir.Close(),
	); err != nil {
		l.T.Fatal(err)
	}
	return l.Open(cfg)
}

// Restart starts a member with its existing directory and address.
func (l *Cluster) Restart(m *Member, change func(*member.Config)) (*Member, error) {
	l.T.Helper()
	cfg := m.Config
	cfg.PeerListeners = nil
	for _, old := range m.Config.PeerListeners {
		cfg.PeerListeners = append(cfg.PeerListeners, l.ListenAt(old.Addr().String()))
	}
	if change != nil {
		change(&cfg)
	}
	s, err := Open(cfg, l.features...)
	if err != nil {
		return nil, err
	}
	l.T.Cleanup(func() { _ = s.Close() })
	return s, nil
}

// Reopen stops a member, and starts it again with its Config.
func (l *Cluster) Reopen(m *Member) *Member {
	_ = m.Close()
	m.Config.PeerListeners = []net.Listener{l.ListenAt(m.Config.PeerListeners[0].Addr().String())}
	return l.Open(m.Config)
}
