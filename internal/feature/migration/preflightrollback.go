package migration

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// CheckRollback returns an error if the other members still serve as a Kvorum cluster. A member
// that is rolled back cannot rejoin it, and a majority of such members would form a second cluster
// without the writes since the cutover. peerTLS is used for peer URLs with TLS.
func CheckRollback(
	ctx context.Context, peerTLS func() *tls.Config, self datadir.Identity, members []store.Member,
) error {
	const remedy = "nothing was changed; to return the cluster to etcd, stop ALL members first"
	client := etcdpeer.NewClient(peerTLS, net.Dialer{})
	defer client.Close()
	kvorum := bootstrap.PeerClient{TLS: peerTLS}
	hasQuorum, rejects := make([]bool, len(members)), make([]bool, len(members))
	var wait sync.WaitGroup
	for i, m := range members {
		if m.ID == self.Member {
			continue
		}
		wait.Go(func() {
			for _, url := range m.PeerURLs {
				attempt, cancel := context.WithTimeout(ctx, queryTimeout)
				var unanswered atomic.Bool
				v, err := client.Version(httptrace.WithClientTrace(attempt, &httptrace.ClientTrace{
					GotConn:              func(httptrace.GotConnInfo) { unanswered.Store(true) },
					GotFirstResponseByte: func() { unanswered.Store(false) },
				}), url)
				closed := unanswered.Load() && attempt.Err() == nil
				cancel()
				if k := v.Kvorum; k != nil && k.Cluster == self.Cluster && k.CutOver {
					hasQuorum[i] = hasQuorum[i] ||
						kvorum.HasQuorum(ctx, bootstrap.Address{URL: url})
				}
				rejects[i] = rejects[i] || rejectsCertificate(url, err, closed)
			}
		})
	}
	wait.Wait()
	var voters int
	var unidentified []string
	for i, m := range members {
		if hasQuorum[i] {
			return usage.Errorf("member %s runs Kvorum and has a quorum, and this member could "+
				"not rejoin it as etcd or as Kvorum: %s; to repair only this member, use "+
				`"kvorum member replace"`, m.Name, remedy)
		}
		if !m.IsLearner {
			if voters++; rejects[i] {
				unidentified = append(unidentified, m.Name)
			}
		}
	}
	// Before the cutover, running peers are expected, and the member can rejoin them.
	if !self.Etcd.Following && len(unidentified) > voters/2 {
		return usage.Errorf("members %s are running and may have a quorum as Kvorum: %s; if they "+
			"run etcd, specify a --peer-cert-file and --peer-key-file that they accept",
			strings.Join(unidentified, ", "), remedy)
	}
	return ctx.Err()
}

// rejectsCertificate reports whether a request failed after the peer had accepted a TLS connection.
// A rejected client certificate can appear as an alert or as a closed connection.
func rejectsCertificate(url string, err error, closed bool) bool {
	if !strings.HasPrefix(url, "https:") && !strings.HasPrefix(url, "unixs:") || err == nil {
		return false
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op != "dial"
	}
	return errors.Is(err, io.EOF) || closed
}
