package node

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/etcdpeer"
)

// usesEtcdProtocol reports whether a cluster consists of etcd members and of Kvorum members that
// follow them. One member in Kvorum's own protocol proves that the cutover has happened, even if
// others still run etcd. It takes at most bootstrap.ProbeTimeout.
func (e joiner) usesEtcdProtocol(ctx context.Context, cluster *bootstrap.Cluster) bool {
	client := etcdpeer.NewClient(e.Server.PeerTLS, e.Server.PeerDialer)
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, bootstrap.ProbeTimeout)
	defer cancel()
	var etcd, native atomic.Bool
	var wait sync.WaitGroup
	for _, m := range cluster.Members {
		if m.IsAt(e.ownURLs()) {
			continue
		}
		wait.Go(func() {
			for _, url := range m.PeerURLs {
				switch v, err := client.Version(ctx, url); {
				case err != nil, v.Kvorum != nil && v.Kvorum.Cluster != cluster.ID:
					continue
				case v.Kvorum != nil && v.Kvorum.CutOver:
					native.Store(true)
					cancel()
				default:
					etcd.Store(true)
				}
				return
			}
		})
	}
	wait.Wait()
	return etcd.Load() && !native.Load()
}
