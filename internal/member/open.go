package member

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica"
)

// ErrTooOld is returned by Open if this binary does not support the cluster version.
var ErrTooOld = errors.New("this binary is older than the cluster version")

// Open starts a member in cfg.DataDir. It resumes from existing data, or bootstraps a new cluster
// in an empty directory. It returns once the member has replayed its Raft log. Requests that need a
// leader block until one is known. The server takes ownership of the listeners in cfg even if Open
// fails. The features are attached in order.
func Open(cfg Config, features ...Feature) (*Server, error) {
	s := newServer(cfg)
	if err := s.open(features); err != nil {
		s.Auth.Audit.Close()
		for _, l := range cfg.PeerListeners {
			_ = l.Close()
		}
		if s.dir != nil {
			err = errors.Join(err, s.dir.Close())
		}
		close(s.ended)
		return nil, err
	}
	s.awaitReplay()
	s.start()
	return s, nil
}

// newServer returns a Server with the parts that need no data directory.
func newServer(cfg Config) *Server {
	cfg = cfg.WithDefaults()
	if cfg.Controller == nil {
		cfg.Controller = cfg.NewController()
	}
	return &Server{
		cfg: cfg, since: time.Now(), Auth: new(request.Guard), Disk: space.NewDisk(),
		ended: make(chan struct{}),
	}
}

func (s *Server) open(features []Feature) error {
	started := datadir.Started(s.cfg.FS, s.cfg.DataDir)
	if err := s.cfg.validate(!started); err != nil {
		return err
	}
	jwt, err := s.cfg.loadJWT() // invalid options must leave no data directory behind
	if err != nil {
		return err
	}
	have, err := s.claimDirectory(started)
	if err != nil {
		return err
	}
	fresh, err := s.claimDisk(&have)
	if err != nil {
		return err
	}
	isFounder := fresh && s.cfg.Join == nil
	if isFounder {
		err = s.bootstrap(have.Cluster, s.cfg.members())
	} else if fresh {
		err = s.bootstrapJoin(have)
	}
	if err != nil {
		return err
	}
	damage := integrity.NewNotifier()
	if err := s.openStore(have, damage); err != nil {
		return err
	}
	if s.cfg.InitialClusterSet && started {
		s.book.fallback = s.cfg.fallbackURLs
	}
	var alone *replica.Alone
	err = s.assemble(have, jwt, damage)
	if err == nil {
		err = s.attach(features, have, isFounder)
	}
	if err == nil {
		alone, err = s.checkState(&have)
	}
	switch {
	case err != nil:
		return errors.Join(err, s.store.Close())
	case s.extensions.OpenEngine != nil:
		return s.extensions.OpenEngine()
	}
	return s.openEngine(have, fresh, alone)
}

// claimDirectory locks the data directory, and returns its identity.
func (s *Server) claimDirectory(started bool) (have datadir.Identity, err error) {
	if s.cfg.ForceNewCluster && !started {
		return have, fmt.Errorf("%w: data directory %s has none: correct --data-dir, or omit "+
			"--force-new-cluster to bootstrap a new, empty cluster",
			ErrNoData, s.cfg.DataDir)
	}
	if !started && s.cfg.Join == nil {
		if err := datadir.CheckNoImport(s.cfg.FS, s.cfg.DataDir); err != nil {
			return have, err
		}
	}
	if s.dir, err = datadir.Open(s.cfg.FS, s.cfg.DataDir); err != nil {
		return have, err
	}
	if started { // also after a read error, and then the checks of a first start were skipped
		id, err := s.dir.Read()
		if err == nil && !id.Complete || errors.Is(err, os.ErrNotExist) {
			err = datadir.ErrChanged
		}
		if err != nil {
			return have, fmt.Errorf("data directory %s: %w", s.cfg.DataDir, err)
		}
	}
	want := datadir.Identity{Name: s.cfg.Name, Joined: s.cfg.Join != nil, LogDir: s.cfg.LogDir}
	want.Member, want.Cluster = s.cfg.ids(s.cfg.members())
	have, err = s.dir.Claim(want, s.cfg.Join != nil)
	if err != nil {
		return have, err
	}
	s.cfg.FS = s.dir.Pin()
	return have, s.renewPair(&have)
}

// renewPair keeps copies of the data directory from using its separate Raft log (invariant R66).
func (s *Server) renewPair(have *datadir.Identity) error {
	c := &s.cfg
	addresses := slices.Concat(c.InitialCluster[c.Name], c.ListenPeerURLs, c.AdvertiseClientURLs)
	slices.Sort(addresses)
	original, err := s.dir.RenewPair(have, strings.Join(slices.Compact(addresses), ","))
	switch {
	case original != "" && err == nil:
		c.Logger.Warn("this copy of the data directory has taken over the Raft log; the original "+
			"can no longer start", "original", original)
	case original == "" && diskerr.IsFull(err):
		// The old token is still valid, and the member may have to run to free up disk space.
		c.Logger.Warn("failed to renew the token that pairs the data directory with its Raft log",
			"error", err)
		return nil
	}
	return err
}

// checkState compares the open store with the flags, before the member takes part in its cluster.
// It returns the result of prepareForceNewCluster.
func (s *Server) checkState(have *datadir.Identity) (*replica.Alone, error) {
	err := errors.Join(s.checkClusterVersion(), s.handshaker.LoadInitialState(s.dir, have))
	if err != nil {
		return nil, err
	}
	if s.handshaker.IsNewCluster() && s.extensions.Setup != nil {
		s.Local.Setup.Close()
	}
	if err := s.checkNotCopy(); err != nil {
		return nil, err
	}
	if s.newPeerURLs, err = s.compareFlags(have); err != nil {
		return nil, err
	}
	return s.prepareForceNewCluster(have)
}

// checkClusterVersion fails if the cluster may already use features that this member lacks.
func (s *Server) checkClusterVersion() error {
	want, decided := s.store.ClusterVersion()
	if have := s.cfg.supportedVersion(); decided && have.MajorMinor().Compare(want) < 0 {
		return fmt.Errorf("data directory %s: %w: it supports version %s, but the cluster "+
			"version is %s: start the release that last ran on this directory, or a newer one",
			s.cfg.DataDir, ErrTooOld, have, want)
	}
	return nil
}

// checkNotCopy keeps a copy of a running member's data directory from taking over that member's
// identity (invariant R64). A member that starts at a new address first queries its old one.
func (s *Server) checkNotCopy() error {
	own, _ := s.Local.MemberTable().Lookup(s.Local.ID())
	var remedy string
	if s.hasPeersName(own) {
		remedy = fmt.Sprintf("The directory belongs to member %s, but --name is %s. Correct "+
			"--data-dir, or run \"kvorum set-aside %s\" and then repeat the restore with --name "+
			"%[2]s; if the cluster was not restored, see \"kvorum member replace --help\"",
			own.Name, s.cfg.Name, s.cfg.DataDir)
	}
	client := bootstrap.PeerClient{TLS: s.cfg.PeerTLS, Dialer: s.cfg.PeerDialer}
	for _, u := range own.PeerURLs {
		if slices.Contains(s.cfg.InitialCluster[s.cfg.Name], u) ||
			slices.Contains(s.cfg.ListenPeerURLs, u) || !s.cfg.InitialClusterSet {
			continue
		}
		p, err := client.Position(context.Background(), bootstrap.Address{URL: u})
		if err == nil && p.Cluster == s.Local.ClusterID() && p.Member == uint64(s.Local.ID()) {
			return s.dir.MarkCopy(u, remedy)
		}
	}
	return s.dir.CheckNotCopy(remedy)
}
