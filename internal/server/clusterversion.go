package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/migrator"
	"github.com/kvorum/kvorum/replica"
)

// The cluster version is the highest minor version that every member supports. The leader polls the
// members and proposes the lowest of their versions, and the state machine accepts only increases.
// The version therefore rises automatically at the end of a rolling upgrade and never falls. A
// member that does not support the cluster version refuses to start. A cluster
// that was migrated from an older etcd is an exception; see package migrator.

const (
	// versionInterval is how often the leader polls the members' versions, as in etcd.
	versionInterval = 5 * time.Second
	// undecidedVersion and unknownVersion are what etcd reports before the cluster version is set.
	undecidedVersion = "not_decided"
	unknownVersion   = "unknown"
)

// minClusterVersion is the version of a new cluster until all members have reported theirs.
var minClusterVersion = store.Version{Major: 3}

// ErrTooOld is returned by Open if this binary does not support the cluster version.
var ErrTooOld = errors.New("this binary is older than the cluster version")

// ClusterVersion returns the version that all members support, or "not_decided" until the first
// leader has set it.
func (s *Server) ClusterVersion() string {
	if v, ok := s.store.ClusterVersion(); ok {
		return v.MajorMinor().String()
	}
	return undecidedVersion
}

// StorageVersion returns the equivalent etcd storage version, or "unknown" until the cluster
// version is set.
func (s *Server) StorageVersion() string {
	if _, ok := s.store.ClusterVersion(); ok {
		return storageVersion
	}
	return unknownVersion
}

// supportedVersion returns the etcd API version that this member supports.
func (s *Server) supportedVersion() store.Version {
	text := s.cfg.apiVersion
	if text == "" {
		text = APIVersion
	}
	v, err := store.ParseVersion(text)
	if err != nil {
		panic(err) // text is a constant
	}
	return v
}

// checkClusterVersion fails if the cluster may already use features that this member lacks.
func (s *Server) checkClusterVersion() error {
	want, decided := s.store.ClusterVersion()
	if have := s.supportedVersion(); decided && have.MajorMinor().Compare(want) < 0 {
		return fmt.Errorf("data directory %s: %w: it supports version %s, but the cluster "+
			"version is %s: start the release that last ran on this directory, or a newer one",
			s.cfg.DataDir, ErrTooOld, have, want)
	}
	return nil
}

// monitorVersions updates the cluster version while this member is the leader.
func (s *Server) monitorVersions(ctx context.Context) {
	for {
		s.raiseClusterVersion(ctx)
		s.raiseFeatureLevel(ctx)
		s.migrator.Settle(ctx)
		select {
		case <-time.After(versionInterval):
		case <-ctx.Done():
			return
		}
	}
}

// decideFirstVersion sets the version of a new cluster before its leader starts serving, so that
// clients never see it undecided.
func (s *Server) decideFirstVersion(ctx context.Context) {
	if _, decided := s.store.ClusterVersion(); !decided &&
		s.member.Leadership().Role == replica.Leader {
		s.raiseClusterVersion(ctx)
	}
}

// raiseClusterVersion proposes the version that all members support, if it is higher than the
// current one.
func (s *Server) raiseClusterVersion(ctx context.Context) {
	s.versionMu.Lock()
	defer s.versionMu.Unlock()
	have, decided := s.store.ClusterVersion()
	if !decided || s.store.AwaitsHashReset() {
		// A leader that has just started may not have applied its whole log yet, which may set the
		// version or enable authentication.
		if _, err := s.member.Read(ctx); err != nil {
			return // monitorVersions retries
		}
		have, decided = s.store.ClusterVersion()
	}
	if migrator.IsPinned(have) && (!s.cfg.RaiseClusterVersion || s.cfg.HoldUpgrade) {
		return
	}
	pin := s.migrator.VersionToPin()
	if pin == (store.Version{}) && have.Compare(s.supportedVersion().MajorMinor()) >= 0 {
		return // no response of a peer could raise it
	}
	offered, all := s.lowestSupportedVersion(ctx)
	want := have
	switch {
	case pin != store.Version{}:
		want = pin
	case all:
		want = offered.MajorMinor()
	case !decided:
		want = minClusterVersion
	}
	if want.Compare(have) <= 0 {
		return
	}
	err := s.propose(auth.Internal(ctx), &pb.InternalRaftRequest{
		ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: want.String()},
	})
	switch {
	case err == nil:
		s.cfg.Logger.Info("updated the cluster version", "from", have.String(), "to", want.String())
	case ctx.Err() == nil && !errors.Is(err, replica.ErrStopped):
		s.cfg.Logger.Warn("failed to update the cluster version; retrying", "to", want.String(),
			"error", err)
	}
}

// lowestSupportedVersion returns the lowest version among the members, and whether all of them
// responded.
func (s *Server) lowestSupportedVersion(ctx context.Context) (lowest store.Version, all bool) {
	lowest = s.supportedVersion()
	for _, view := range s.fetchViews(ctx, viewTimeout) {
		v, err := store.ParseVersion(view.Version)
		if err != nil {
			return lowest, false
		}
		if v.Compare(lowest) < 0 {
			lowest = v
		}
	}
	return lowest, true
}
