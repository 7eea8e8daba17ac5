package applications

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
)

// fault is something that happens to a cluster. All members serve again when inject returns.
type fault struct {
	name           string
	inject         func(*lab)
	needsMigration bool
}

// A client prefers one member, so most faults hit each member in turn. The restore must be last.
var allFaults = []fault{
	{name: "migration", inject: (*lab).migrate, needsMigration: true},
	{name: "leader kill", inject: (*lab).killLeader},
	{name: "rolling restart", inject: (*lab).restartEach},
	// The replacement precedes the partitions. After one, an etcd follower can consider the other
	// follower inactive until either restarts, and then rejects every membership change.
	{name: "replacement", inject: (*lab).replaceEach},
	{name: "partition", inject: (*lab).partitionEach},
	{name: "isolated start", inject: (*lab).startEachIsolated},
	{name: "compaction", inject: (*lab).compact},
	{name: "restore", inject: (*lab).restore},
}

const (
	// downTime is how long a killed leader stays down.
	downTime = 5 * time.Second
	// isolationTime exceeds the request timeout of both servers, and Patroni's retry_timeout.
	isolationTime = 12 * time.Second
	// stepTime is the pause between the members of a rolling procedure.
	stepTime = 3 * time.Second
)

// hold keeps the cluster in its current condition.
func (l *lab) hold(d time.Duration) {
	select {
	case <-time.After(d):
	case <-l.Ctx.Done():
	}
}

func (l *lab) killLeader() {
	leader := l.Leader()
	l.Kill(leader)
	l.hold(downTime)
	l.Start(leader)
}

func (l *lab) restartEach() {
	for _, m := range l.Members {
		l.Stop(m)
		l.Start(m)
		l.hold(stepTime)
	}
}

// migrate is a rolling migration. The cluster of etcd has a rolling restart instead.
func (l *lab) migrate() {
	if l.server == etcd {
		l.restartEach()
		return
	}
	for _, m := range l.Members {
		m.Program = []string{harness.Program(l.T, "kvorum"), "etcd"}
	}
	l.restartEach()
	for _, m := range l.Members {
		l.Until("the migration is complete", func(ctx context.Context) error {
			var status struct{ Phase string }
			if err := m.GetJSON(ctx, "/migration", &status); err != nil {
				return err
			}
			if status.Phase != "complete" {
				return fmt.Errorf("its phase is %s", status.Phase)
			}
			return nil
		})
	}
}

// setPeerLinks sets the faults between one member and the others. Clients still reach all of them.
func (l *lab) setPeerLinks(member int, f faults.LinkFaults) {
	for peer := range members {
		if peer != member {
			l.network.SetLink(member, peer, f)
			l.network.SetLink(peer, member, f)
		}
	}
}

func (l *lab) partitionEach() {
	for i := range l.Members {
		l.setPeerLinks(i, faults.LinkFaults{Loss: 1})
		l.hold(isolationTime)
		l.setPeerLinks(i, faults.LinkFaults{})
		l.AwaitServing(l.Members...)
	}
}

// startEachIsolated restarts each member without a connection to its peers, so that it cannot join.
func (l *lab) startEachIsolated() {
	for i, m := range l.Members {
		l.Kill(m)
		l.setPeerLinks(i, faults.LinkFaults{Loss: 1})
		harness.Must(l.T, m.Start())
		l.hold(isolationTime)
		l.setPeerLinks(i, faults.LinkFaults{})
		l.AwaitServing(l.Members...)
	}
}

// replaceEach follows etcd's manual: remove the member, empty its disk, add it and start it.
func (l *lab) replaceEach() {
	for _, m := range l.Members {
		id, other := m.Header().MemberId, l.Others(m)[0].Etcd()
		// A change whose response was lost has been applied, so each attempt checks first.
		l.Until(m.Name+" is removed", func(ctx context.Context) error {
			listed, err := isListed(ctx, other, m)
			if err == nil && listed {
				_, err = other.MemberRemove(ctx, id)
			}
			return err
		})
		l.Wipe(m)
		l.Until(m.Name+" is added", func(ctx context.Context) error {
			listed, err := isListed(ctx, other, m)
			if err == nil && !listed {
				_, err = other.MemberAdd(ctx, []string{m.PeerURL()})
			}
			return err
		})
		// etcd fails to join through a member that has not applied the addition yet.
		l.AwaitServing(l.Others(m)...)
		harness.Must(l.T, m.Start("--initial-cluster-state=existing"))
		l.AwaitServing(m)
		l.hold(stepTime)
	}
}

func isListed(ctx context.Context, client *clientv3.Client, m *harness.Member) (bool, error) {
	resp, err := client.MemberList(ctx)
	if err != nil {
		return false, err
	}
	for _, listed := range resp.Members {
		if slices.Contains(listed.PeerURLs, m.PeerURL()) {
			return true, nil
		}
	}
	return false, nil
}

// compact discards the whole history, and defragments each member.
func (l *lab) compact() {
	l.Until("the history is compacted", func(ctx context.Context) error {
		resp, err := l.admin.Put(ctx, "filler", "")
		if err == nil {
			_, err = l.admin.Compact(ctx, resp.Header.Revision, clientv3.WithCompactPhysical())
		}
		return err
	})
	for _, m := range l.Members {
		_, err := m.Maintenance().Defragment(l.Ctx, "")
		harness.Must(l.T, err)
	}
	l.hold(stepTime)
}

// restore loses all members, and restores a snapshot. The jobs rest meanwhile, so that the snapshot
// has every acknowledged result.
func (l *lab) restore() {
	for _, w := range l.workers {
		w.resting.Lock()
		defer w.resting.Unlock()
	}
	backup := filepath.Join(l.Dir, "backup.db")
	harness.Must(l.T, saveSnapshot(l.Ctx, l.Leader(), backup))
	l.Wipe(l.Members...)
	tool := harness.Program(l.T, "kvorum")
	if l.server == etcd {
		tool = harness.Program(l.T, "etcdutl")
	}
	for _, m := range l.Members {
		_, err := l.Run(append([]string{
			tool, "snapshot", "restore", backup, "--initial-cluster-token=restored",
			"--bump-revision=1000000000", "--mark-compacted",
		}, m.IdentityArgs()...)...)
		harness.Must(l.T, err)
	}
	// etcd blocks a request whose token is from before the restore, so the test's own clients of
	// each member are unusable from here on.
	l.StartReady(l.Members...)
	l.connectAdmin()
}

func saveSnapshot(ctx context.Context, m *harness.Member, path string) error {
	resp, err := m.Maintenance().SnapshotWithVersion(ctx)
	if err != nil {
		return err
	}
	defer resp.Snapshot.Close()
	content, err := io.ReadAll(resp.Snapshot)
	if err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}
