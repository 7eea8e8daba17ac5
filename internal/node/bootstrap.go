package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// waitsForCluster is the probe response of a member that has not found its cluster yet.
var waitsForCluster = etcdhttp.Waiting{
	Reason: "the member is waiting to bootstrap or join a cluster and is not ready yet",
}

// srvTimeout limits the SRV lookup for --discovery-srv.
const srvTimeout = 30 * time.Second

// joiner finds the cluster of a member without data, and records the result in Config.Server.
type joiner struct{ *Config }

// bootstrapOrJoin migrates an etcd data directory if there is one, and finds the cluster of a
// member that has no data. It may wait for other members until ctx is canceled. w is nil
// unless the member has autopilot and an empty directory.
func bootstrapOrJoin(ctx context.Context, cfg *Config, l *listeners, w *waiter) error {
	e := joiner{cfg}
	e.Server.HasQuorum = e.hasQuorum
	if err := server.PrepareDataDir(e.Server); err != nil {
		return openError(e.Server.DataDir, err)
	}
	started := Started(cfg.Server.FS, cfg.Server.DataDir)
	// --force-new-cluster never bootstraps or joins; server.Open rejects it if there is no data.
	if started && !e.rejoins() || e.Server.ForceNewCluster {
		return nil
	}
	if len(e.Entry.Join.At) > 0 || e.Entry.Source != nil { // the wait may be long
		l.serveProbes(waitsForCluster, e.Server.Logger)
	}
	switch {
	case len(e.Entry.Join.At) > 0:
		return e.joinByURL(ctx)
	case e.Entry.Source != nil:
		if err := w.awaitNoEarlierCluster(ctx, 0); err != nil {
			return err
		}
		if err := e.bootstrapExpect(ctx, l); err != nil || e.Server.Join != nil {
			return err
		}
		return w.awaitNoEarlierCluster(ctx, e.initialClusterID())
	case e.Entry.Discovery != nil:
		if err := e.bootstrapByDiscovery(ctx); err != nil {
			return err
		}
	case e.Entry.SRV != nil:
		if err := e.bootstrapBySRV(ctx); err != nil {
			return err
		}
	}
	if e.Entry.Existing {
		return e.joinExisting(ctx)
	}
	if err := w.awaitNoEarlierCluster(ctx, e.initialClusterID()); err != nil {
		return err
	}
	if e.Server.Autopilot {
		if err := e.awaitInitialMembers(ctx, l); err != nil {
			return err
		}
	}
	return e.checkNotStarted(ctx)
}

// initialClusterID returns the ID of the cluster that this member would bootstrap.
func (e joiner) initialClusterID() uint64 {
	return cmp.Or(e.Server.ClusterID,
		server.ClusterID(e.Server.InitialCluster, e.Server.InitialClusterToken))
}

// peerClient returns a client that queries other members with this member's peer TLS and dialer
// settings.
func (e joiner) peerClient() bootstrap.PeerClient {
	return bootstrap.PeerClient{TLS: e.Server.PeerTLS, Dialer: e.Server.PeerDialer}
}

// hasQuorum reports whether a member at one of the peer URLs has a quorum.
func (e joiner) hasQuorum(ctx context.Context, peerURLs []string) bool {
	etcd := etcdpeer.NewClient(e.Server.PeerTLS, e.Server.PeerDialer)
	defer etcd.Close()
	return slices.ContainsFunc(peerURLs, func(u string) bool {
		if e.peerClient().HasQuorum(ctx, bootstrap.Address{URL: u}) {
			return true
		}
		_, err := etcd.DowngradeEnabled(ctx, u) // etcd has no other test on its peer port
		return err == nil
	})
}

// bootstrapBySRV sets the initial cluster to the members in the DNS SRV records.
func (e joiner) bootstrapBySRV(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, srvTimeout)
	defer cancel()
	members, err := e.Entry.SRV.Find(ctx)
	if err != nil {
		return fmt.Errorf("failed to discover members through --discovery-srv %s: %w",
			e.Entry.SRV.Domain, err)
	}
	e.Server.Logger.Info("discovered the initial members through DNS SRV records", "domain",
		e.Entry.SRV.Domain,
		"initial-cluster", members.String())
	e.Server.InitialCluster, e.Server.NamesUnknown = members, true
	return nil
}

// bootstrapExpect waits until the expected number of members have been discovered. If it discovers
// a running cluster instead, it joins that cluster.
func (e joiner) bootstrapExpect(ctx context.Context, l *listeners) error {
	expect, err := bootstrap.NewExpect(bootstrap.ExpectConfig{
		Name:     e.Server.Name,
		PeerURLs: slices.Sorted(slices.Values(e.Server.InitialCluster[e.Server.Name])),
		Token:    e.Server.InitialClusterToken, Count: e.Entry.Expect,
		Source: e.Entry.Source, Probe: e.peerClient().ProbeAll,
		FS: vfs.Default, Dir: datadir.Home(vfs.Default, e.Server.DataDir),
		ClusterID: func(m bootstrap.Members) uint64 {
			return server.ClusterID(m, e.Server.InitialClusterToken)
		},
		OnlyJoins: e.onlyJoins(ctx), Logger: e.Server.Logger,
	})
	if err != nil {
		return bootstrapError(err)
	}
	l.serveCandidate(expect, e.Server.Logger)
	out, err := expect.Run(ctx)
	switch {
	case err != nil:
		return bootstrapError(err)
	case out.Join != nil && e.Set != nil:
		return e.joinStatefulSet(ctx, out.Join)
	case out.Join != nil:
		return e.joinCluster(ctx, out.Join)
	}
	e.Server.InitialCluster = out.Begin
	e.Server.Logger.Info("discovered all expected members; bootstrapping the cluster",
		"initial-cluster", out.Begin.String())
	return nil
}
