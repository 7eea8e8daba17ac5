package robustness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/replica"
)

const (
	// phaseWrites is the number of revisions to wait for before, during and after a fault.
	phaseWrites = 20
	// fillerBytes is the size of a request that only takes up space in the log.
	fillerBytes = 512 << 10
	// outageTime is the minimum length of a pause or partition. It exceeds the election timeout and
	// the clients' request timeout.
	outageTime = 700 * time.Millisecond
)

// shortLog makes members flush their databases and truncate their logs as early as possible.
var shortLog = []string{"--snapshot-count=10", "--snapshot-catchup-entries=10"}

// A fault disturbs the cluster, and returns when every member is running and connected again.
type fault func(*run)

// A selector chooses the members that a fault affects.
type selector func(*run) []*member

func leader(r *run) []*member { return []*member{r.Leader()} }

func follower(r *run) []*member {
	followers := r.Others(r.Leader())
	return []*member{followers[r.rng.IntN(len(followers))]}
}

func anyMember(r *run) []*member { return []*member{r.Members[r.rng.IntN(len(r.Members))]} }

func leaderAndFollower(r *run) []*member {
	first := r.Leader()
	followers := r.Others(first)
	return []*member{first, followers[r.rng.IntN(len(followers))]}
}

func allMembers(r *run) []*member { return r.Members }

// awaitWritesWithout waits for n writes while the given members are unavailable, if any others
// remain.
func (r *run) awaitWritesWithout(unavailable []*member, n int64) {
	if others := r.Others(unavailable...); len(others) > 0 {
		r.awaitWrites(others[0], n)
	}
}

func kill(selected selector) fault {
	return func(r *run) {
		members := selected(r)
		r.Kill(members...)
		r.awaitWritesWithout(members, phaseWrites)
		r.Start(members...)
	}
}

func pause(selected selector) fault {
	return func(r *run) {
		members := selected(r)
		for _, m := range members {
			must(r.T, m.Pause())
		}
		wait.For(r.Ctx, outageTime)
		r.awaitWritesWithout(members, phaseWrites)
		for _, m := range members {
			must(r.T, m.Resume())
		}
	}
}

// cutPower discards the data that the members have not synced.
func cutPower(selected selector) fault {
	return func(r *run) {
		members := selected(r)
		for _, m := range members {
			must(r.T, m.Pause())
		}
		for _, m := range members {
			must(r.T, errors.Join(r.disks[m].Cut(), m.Kill(), r.disks[m].Restore()))
		}
		r.awaitWritesWithout(members, phaseWrites)
		r.Start(members...)
	}
}

// partition separates the selected members from the others. Clients still reach every member.
func partition(selected selector) fault {
	return func(r *run) {
		members := selected(r)
		r.isolate(members)
		wait.For(r.Ctx, outageTime)
		r.awaitWritesWithout(members, phaseWrites)
		r.links.Set(faults.LinkFaults{})
	}
}

// isolate drops all packets between the given members and the others.
func (r *run) isolate(members []*member) {
	for _, m := range members {
		for _, other := range r.Others(members...) {
			a, b := slices.Index(r.Members, m), slices.Index(r.Members, other)
			r.links.SetLink(a, b, faults.LinkFaults{Loss: 1})
			r.links.SetLink(b, a, faults.LinkFaults{Loss: 1})
		}
	}
}

// partitionUntilSnapshot isolates a follower until it needs a snapshot, the given number of times.
func partitionUntilSnapshot(times int) fault {
	return func(r *run) {
		members := follower(r)
		for range times {
			r.isolate(members)
			r.awaitWritesWithout(members, phaseWrites)
			r.truncateLogs(r.Others(members...))
			r.links.Set(faults.LinkFaults{})
			r.AwaitServing(members...)
		}
	}
}

// prepareTruncation starts the archive and fills most of the first log segment. That shortens the
// first partition, in which every request that times out adds to the checker's work.
func (r *run) prepareTruncation() {
	r.Until("the archive has a base snapshot", func(ctx context.Context) error {
		_, _, err := openArchive(ctx, r.archiveDir())
		return err
	})
	for range replica.DefaultSegmentBytes * 3 / 4 / fillerBytes {
		r.Until("the log grows", func(ctx context.Context) error {
			return growLog(ctx, r.Members[0])
		})
	}
}

// truncateLogs grows the log until the members, any of which may lead next, have discarded all of
// their current segments.
func (r *run) truncateLogs(members []*member) {
	var newest []string
	for _, m := range members {
		segments, err := filepath.Glob(filepath.Join(m.Dir, "log", "*.seg"))
		must(r.T, err)
		if len(segments) == 0 {
			r.T.Fatalf("%s has no log segments", m.Name)
		}
		newest = append(newest, segments[len(segments)-1])
	}
	for i, m := range members {
		r.Until(m.Name+" truncates its log", func(ctx context.Context) error {
			if _, err := os.Stat(newest[i]); errors.Is(err, os.ErrNotExist) {
				return nil
			}
			return errors.Join(growLog(ctx, m), fmt.Errorf("%s still exists", newest[i]))
		})
	}
}

// growLog commits a large transaction that changes nothing, because its comparison fails.
func growLog(ctx context.Context, m *member) error {
	_, err := m.Etcd().Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("filler"), "=", 1)).
		Then(clientv3.OpPut("filler", strings.Repeat("x", fillerBytes))).Commit()
	return err
}

// replace removes a member, and adds one with an empty directory and the same client address.
func replace(selected selector) fault {
	return func(r *run) {
		m := selected(r)[0]
		via := r.Others(m)[0]
		id := m.Header().MemberId
		m.MayExit.Store(true)
		r.Until(m.Name+" is removed", func(ctx context.Context) error {
			if _, err := via.Etcd().MemberRemove(ctx, id); !errors.Is(err,
				rpctypes.ErrMemberNotFound) {
				return err
			}
			return nil
		})
		r.Kill(m)
		r.awaitWrites(via, phaseWrites)
		added := r.NewJoiner()
		added.Client, added.Flags = m.Client, append(added.Flags, "--join="+via.ClientURL())
		r.Members[slices.Index(r.Members, m)] = added
		r.Start(added)
	}
}

// killDuringCompaction kills the only member while it compacts its whole history.
func killDuringCompaction(r *run) {
	m := r.Members[0]
	r.killDuring(func() func(context.Context) error {
		r.awaitWrites(m, phaseWrites)
		c, revision := r.recorder.newClient(m.Endpoint()), m.Header().Revision
		r.Until("the client is connected", func(ctx context.Context) error {
			_, err := c.Get(ctx, "key")
			return err
		})
		return func(ctx context.Context) error {
			_, err := c.Compact(ctx, revision)
			return err
		}
	})
}

// killDuringDefragmentation kills the only member while it handles a Defragment request.
func killDuringDefragmentation(r *run) {
	m := r.Members[0]
	r.killDuring(func() func(context.Context) error {
		r.awaitWrites(m, phaseWrites)
		return func(ctx context.Context) error {
			_, err := m.Etcd().Defragment(ctx, m.Endpoint())
			return err
		}
	})
}

// killDuring kills all members shortly after it has started the request that prepare returns. It
// repeats that with shorter delays until the request has not completed at the time of the kill.
func (r *run) killDuring(prepare func() func(context.Context) error) {
	for limit := 3 * time.Millisecond; limit > 0; limit /= 4 {
		request, done := prepare(), make(chan error, 1)
		ctx, cancel := context.WithTimeout(r.Ctx, 2*time.Second)
		go func() { done <- request(ctx) }()
		wait.For(ctx, time.Duration(r.rng.Int64N(int64(limit))))
		completed := len(done) > 0
		kill(allMembers)(r)
		<-done
		if cancel(); !completed {
			return
		}
	}
	r.T.Fatal("the request always completed before the kill")
}

// upgrade restarts the members with this build, one at a time.
func upgrade(r *run) {
	for _, i := range r.rng.Perm(len(r.Members)) {
		r.restartAs(r.Members[i], r.kvorum)
	}
	r.AwaitMetric("kvorum_feature_level", level.Max)
}

// restartAs shuts a member down gracefully, and starts it with another executable.
func (r *run) restartAs(m *member, command ...string) {
	r.Stop(m)
	m.Program = serve(command)
	r.Start(m)
	r.awaitWrites(m, phaseWrites)
}

func serve(command []string) []string { return append(slices.Clip(command), "serve") }

// migrate replaces etcd with Kvorum on the same data directories, batch members at a time.
func migrate(batch int) fault {
	return func(r *run) {
		r.AwaitMetric(`etcd_cluster_version{cluster_version="3.7"}`, 1)
		for members := range slices.Chunk(r.Members, batch) {
			for _, m := range members {
				// etcd waits for its clients' watches, so it is usually killed.
				if err := m.Stop(r.Poll.Interval); !errors.Is(err, procs.ErrKilled) {
					must(r.T, err)
				}
				m.Program = []string{r.kvorum, "etcd"}
			}
			r.Start(members...)
			r.awaitWrites(members[0], phaseWrites)
		}
		if batch < len(r.Members) {
			r.AwaitMetric(`kvorum_migration_phase{phase="complete"}`, 1)
		}
	}
}
