package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// queryTimeout limits the retries of a query to the members of a running cluster, as in etcd.
const queryTimeout = 10 * time.Second

// retryQuery calls query until it returns false, or for up to Entry.AskMax or queryTimeout. It
// returns the last error.
func (e joiner) retryQuery(ctx context.Context, query func() (again bool, err error)) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(e.Entry.AskMax, queryTimeout))
	defer cancel()
	for {
		if again, err := query(); !again || !wait.For(ctx, joinRetryInterval) {
			return err
		}
	}
}

// usesEtcdProtocol reports whether a cluster consists of etcd members and of Kvorum members that
// follow them. It fails if no member responds, because the two cases need different data
// directories, and if the state of an etcd cluster blocks a migration.
func (e joiner) usesEtcdProtocol(
	ctx context.Context, cluster *bootstrap.Cluster,
) (etcd bool, err error) {
	var urls []string
	var members []etcdsnap.Member
	for _, m := range cluster.Members {
		if !m.IsAt(e.ownURLs()) {
			urls, members = append(urls, m.PeerURLs...), append(members, etcdsnap.Member{
				ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
				IsLearner: m.IsLearner,
			})
		}
	}
	client := etcdpeer.NewClient(e.Server.PeerTLS, e.Server.PeerDialer)
	defer client.Close()
	err = e.retryQuery(ctx, func() (again bool, err error) {
		etcd, err = probeProtocol(ctx, client, cluster.ID, urls)
		return err != nil, err
	})
	if err != nil {
		return false, fmt.Errorf("no member of cluster %x responds at its peer URL: %w: check the "+
			"network and the peer TLS flags, and retry", cluster.ID, err)
	}
	if !etcd {
		return false, nil
	}
	preflight := migration.PreflightOf(e.Server, e.MigrationMemory)
	if err := preflight.CheckJoin(ctx, members); err != nil {
		return false, &usage.Error{Err: err}
	}
	return true, nil
}

// probeProtocol is one attempt of usesEtcdProtocol. One member in Kvorum's own protocol proves that
// the cutover has happened, even if others still run etcd.
func probeProtocol(
	ctx context.Context, client *etcdpeer.Client, cluster uint64, urls []string,
) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, bootstrap.ProbeTimeout)
	defer cancel()
	var etcd, native atomic.Bool
	errs := make([]error, len(urls))
	var wg sync.WaitGroup
	for i, url := range urls {
		wg.Go(func() {
			switch v, err := client.Version(ctx, url); {
			case err != nil:
				errs[i] = err
			case v.Kvorum != nil && v.Kvorum.Cluster != cluster:
				errs[i] = fmt.Errorf("%s belongs to cluster %x", url, v.Kvorum.Cluster)
			case v.Kvorum != nil && v.Kvorum.CutOver:
				native.Store(true)
				cancel()
			default:
				etcd.Store(true)
			}
		})
	}
	wg.Wait()
	if native.Load() || etcd.Load() {
		return !native.Load(), nil
	}
	return false, errors.Join(errs...)
}
