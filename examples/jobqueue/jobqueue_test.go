package main

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/hosttest"
)

var names = []string{"a", "b", "c"}

// group is a queue of three members on a simulated network and clock.
type group struct {
	*testing.T
	network *hosttest.Network
	members map[string]*host.Member
}

func newGroup(t *testing.T, version uint64) *group {
	g := &group{t, hosttest.NewNetwork(), make(map[string]*host.Member)}
	for _, name := range names {
		g.start(name, version, host.Config{})
	}
	g.waitReady(names...)
	return g
}

// start starts or restarts a member, with the command line that all members share.
func (g *group) start(name string, version uint64, cfg host.Config) {
	g.Helper()
	if old := g.members[name]; old != nil {
		g.check(old.Close())
	}
	configure(&cfg, newQueue(version))
	cfg.BootstrapExpect, cfg.Join = len(names), []string{"a:1", "b:1", "c:1"}
	if cfg.RestoreSnapshot != "" {
		cfg.BootstrapExpect = 0
	}
	cfg.Logger, cfg.TickInterval = slog.New(slog.DiscardHandler), 50*time.Millisecond
	m, err := host.Open(g.network.Config(name, cfg))
	g.check(err)
	g.Cleanup(func() { _ = m.Close() })
	g.members[name] = m
}

func (g *group) check(err error) {
	g.Helper()
	if err != nil {
		g.Fatal(err)
	}
}

func (g *group) waitReady(names ...string) {
	g.Helper()
	ctx, cancel := context.WithTimeout(g.Context(), time.Minute)
	defer cancel()
	for _, name := range names {
		g.check(g.members[name].WaitReady(ctx))
	}
}

func (g *group) eventually(what string, done func() bool) {
	g.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			g.Fatalf("timed out waiting for %s", what)
		}
	}
}

// destroy crashes members and erases their disks.
func (g *group) destroy(names ...string) {
	for _, name := range names {
		g.network.Crash(name)
	}
	for _, name := range names {
		_ = g.members[name].Close()
		delete(g.members, name)
		g.network.Wipe(name)
	}
}

func (g *group) dial() client {
	c, err := hostclient.Dial("multi:///a:1,b:1,c:1",
		grpc.WithContextDialer(g.network.Dial("client")))
	g.check(err)
	g.Cleanup(func() { _ = c.Close() })
	return client{c}
}

func (g *group) do(c client, cmd command) job {
	g.Helper()
	j, err := c.do(g.Context(), cmd)
	g.check(err)
	return j
}

func (g *group) wantCode(c client, cmd command, want codes.Code) {
	g.Helper()
	if _, err := c.do(g.Context(), cmd); status.Code(err) != want {
		g.Fatalf("%+v: got %v, want %v", cmd, err, want)
	}
}

func TestVisibilityTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, latestVersion)
		c := g.dial()
		dequeue := func(after time.Duration) job {
			t.Helper()
			began := time.Now()
			j, err := c.dequeue(t.Context(), time.Second)
			g.check(err)
			if took := time.Since(began); took < after || took > after+100*time.Millisecond {
				t.Errorf("dequeue took %v, want %v", took, after)
			}
			return j
		}
		g.wantCode(c, command{Op: "dequeue"}, codes.FailedPrecondition)
		g.wantCode(c, command{Op: "dequeue", Visibility: maxVisibility + 1},
			codes.FailedPrecondition)
		const delay = maxWait + time.Second
		time.AfterFunc(delay, func() { _, _ = c.do(t.Context(), command{Op: "enqueue"}) })
		first := dequeue(delay)
		g.do(c, command{Op: "extend", Receipt: first.Receipt, Visibility: 3 * time.Second})
		second := dequeue(3 * time.Second)
		if second.ID != first.ID || second.Attempts != 2 || second.Receipt <= first.Receipt {
			t.Errorf("delivered %+v, then %+v", first, second)
		}
		g.wantCode(c, command{Op: "ack", Receipt: first.Receipt}, codes.NotFound)
		g.do(c, command{Op: "ack", Receipt: second.Receipt})
		if n, err := c.stats(t.Context()); err != nil || n.Ready+n.Leased != 0 || n.Expired != 1 {
			t.Errorf("%+v, %v", n, err)
		}
	})
}

func TestLeaseOfAnEarlierVersionExpiresAfterTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, extendVersion)
		c := g.dial()
		g.do(c, command{Op: "enqueue"})
		first := g.do(c, command{Op: "dequeue", Visibility: time.Minute})
		for _, name := range names {
			g.start(name, latestVersion, host.Config{})
			g.waitReady(name)
		}
		g.eventually("the upgrade", func() bool { return g.members["a"].Version() == latestVersion })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		second, err := c.dequeue(ctx, time.Second)
		if err != nil || second.ID != first.ID || time.Now().UnixNano() < first.Deadline {
			t.Errorf("delivered %+v, then %+v: %v", first, second, err)
		}
	})
}

func TestOnlyAMembersCertificateAdministers(t *testing.T) {
	for name, want := range map[string]bool{"member": true, "worker": false} {
		var info credentials.TLSInfo
		info.State.PeerCertificates = []*x509.Certificate{{Subject: pkix.Name{CommonName: name}}}
		ctx := peer.NewContext(t.Context(), &peer.Peer{AuthInfo: info})
		check := authorize([]string{"member"})
		if err := check(ctx, "/RaftAdmin/Shutdown"); (err == nil) != want {
			t.Errorf("%s stops a member: %v", name, err)
		}
		if err := check(ctx, hostpb.Host_Propose_FullMethodName); err != nil {
			t.Errorf("%s proposes: %v", name, err)
		}
	}
}

// load runs producers and workers, and records what they observe.
type load struct {
	*group
	paused    atomic.Bool  // stops the producers
	enqueuing atomic.Int64 // producers that may have a call in flight
	extended  atomic.Int64 // successful "extend" commands

	mu        sync.Mutex
	payloads  map[uint64]string // by job ID
	ids       map[string]uint64 // by payload
	receipts  map[uint64]bool
	enqueued  map[uint64]bool
	completed map[uint64]bool
}

// observe requires a one-to-one relation between job IDs and payloads, and records the job in set.
func (l *load) observe(j job, set map[uint64]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if other, known := l.payloads[j.ID]; known && other != j.Payload {
		l.Errorf("ID %d belongs to both %q and %q", j.ID, other, j.Payload)
	}
	if other, known := l.ids[j.Payload]; known && other != j.ID {
		l.Errorf("%q has both ID %d and ID %d", j.Payload, other, j.ID)
	}
	if j.Receipt != 0 && l.receipts[j.Receipt] {
		l.Errorf("receipt %d was issued twice", j.Receipt)
	}
	l.payloads[j.ID], l.ids[j.Payload], l.receipts[j.Receipt] = j.Payload, j.ID, true
	if set != nil {
		set[j.ID] = true
	}
}

// counts returns the number of completed jobs, and of enqueued jobs that are not completed.
func (l *load) counts() (completed, pending int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.enqueued {
		if !l.completed[id] {
			pending++
		}
	}
	return len(l.completed), pending
}

func (l *load) produce(ctx context.Context, c client, producer int) {
	for n := 0; ctx.Err() == nil; n++ {
		time.Sleep(50 * time.Millisecond)
		l.enqueuing.Add(1)
		if !l.paused.Load() {
			payload := fmt.Sprintf("%d/%d", producer, n)
			j, err := c.do(ctx, command{Op: "enqueue", Payload: payload})
			if l.tolerate(ctx, err); err == nil {
				l.observe(job{ID: j.ID, Payload: payload}, l.enqueued)
			}
		}
		l.enqueuing.Add(-1)
	}
}

// work processes jobs. It abandons every tenth, and tries to extend the others.
func (l *load) work(ctx context.Context, c client) {
	for n := 1; ctx.Err() == nil; n++ {
		j, err := c.dequeue(ctx, time.Second)
		if l.tolerate(ctx, err); err != nil {
			continue
		}
		if l.observe(j, nil); n%10 == 0 {
			continue
		}
		_, err = c.do(ctx, command{Op: "extend", Receipt: j.Receipt, Visibility: time.Second})
		if l.tolerate(ctx, err, codes.Unimplemented, codes.NotFound); err == nil {
			l.extended.Add(1)
		}
		l.observe(job{ID: j.ID, Payload: j.Payload}, l.completed)
		_, err = c.do(ctx, command{Op: "ack", Receipt: j.Receipt})
		l.tolerate(ctx, err, codes.NotFound)
	}
}

// tolerate accepts the given codes, and the unknown outcome of a call in flight during a restore.
func (l *load) tolerate(ctx context.Context, err error, expected ...codes.Code) {
	if err != nil && ctx.Err() == nil && !errors.Is(err, hostclient.ErrUnknown) &&
		!slices.Contains(expected, status.Code(err)) {
		l.Error(err)
		time.Sleep(time.Second)
	}
}

// progress waits until more jobs are completed.
func (l *load) progress(phase string) {
	l.Helper()
	before, _ := l.counts()
	l.eventually("progress "+phase, func() bool { n, _ := l.counts(); return n >= before+20 })
}

// roll restarts the members one at a time.
func (l *load) roll(version uint64, cfg host.Config) {
	l.Helper()
	for _, name := range names {
		l.start(name, version, cfg)
		l.waitReady(name)
		l.progress("after a restart")
	}
}

// rejoin starts the members that are down, with empty disks.
func (l *load) rejoin(phase string) {
	l.Helper()
	for _, name := range names {
		if l.members[name] == nil {
			l.start(name, latestVersion, host.Config{})
		}
	}
	l.waitReady(names...)
	l.progress(phase)
}

func TestUpgradeAndDisastersUnderLoad(t *testing.T) {
	backup := filepath.Join(t.TempDir(), "backup")
	synctest.Test(t, func(t *testing.T) {
		l := &load{
			group: newGroup(t, 1), payloads: map[uint64]string{}, ids: map[string]uint64{},
			receipts: map[uint64]bool{}, enqueued: map[uint64]bool{}, completed: map[uint64]bool{},
		}
		c := l.dial()
		// Only the backup will have this job: its worker holds it until after the restore.
		l.do(c, command{Op: "enqueue", Payload: "held"})
		held := l.do(c, command{Op: "dequeue", Visibility: time.Hour})
		l.observe(held, l.enqueued)

		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		for i := range 3 {
			producer, worker := l.dial(), l.dial()
			running.Go(func() { l.produce(ctx, producer, i) })
			running.Go(func() { l.work(ctx, worker) })
		}
		drain := func(remaining int) {
			t.Helper()
			l.paused.Store(true)
			l.eventually("the producers", func() bool { return l.enqueuing.Load() == 0 })
			l.eventually("the queue to drain", func() bool {
				n, err := c.stats(ctx)
				return err == nil && n.Ready+n.Leased == remaining
			})
			if _, pending := l.counts(); pending != remaining {
				t.Fatalf("%d jobs were lost", pending-remaining)
			}
		}

		// Upgrade all members, and roll them back before the version rises.
		l.roll(latestVersion, host.Config{HoldUpgrade: true})
		time.Sleep(2 * time.Second)
		l.roll(1, host.Config{})
		if n := l.extended.Load(); n > 0 {
			t.Fatalf("version 1 applied %d extend commands", n)
		}
		l.roll(latestVersion, host.Config{})
		l.eventually("the new command", func() bool { return l.extended.Load() > 0 })

		// Lose quorum. The leader survives, so it has every acknowledged write.
		var leader host.Peer
		l.eventually("a leader", func() (known bool) {
			leader, known = l.members["a"].Leader()
			return known
		})
		l.destroy(slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return name == leader.Name
		})...)
		time.Sleep(2 * time.Second)
		l.start(leader.Name, latestVersion, host.Config{ForceNewCluster: true})
		l.rejoin("in the forced group")

		// Back up, issue more IDs, and lose all members. A backup cannot have the jobs that were
		// enqueued after it, so the workers complete those first.
		f, err := os.Create(backup)
		l.check(err)
		_, err = l.members["b"].Backup(ctx, f)
		l.check(errors.Join(err, f.Close()))
		l.progress("after the backup")
		drain(1)
		l.destroy(names...)
		l.paused.Store(false)
		time.Sleep(time.Second)
		l.start("c", latestVersion, host.Config{RestoreSnapshot: backup})
		l.rejoin("in the restored group")
		l.do(c, command{Op: "extend", Receipt: held.Receipt, Visibility: time.Millisecond})
		drain(0)

		l.waitReady(names...) // fails if a member has diverged
		completed, _ := l.counts()
		t.Logf("%d jobs completed", completed)
	})
}
