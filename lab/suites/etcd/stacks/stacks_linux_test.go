package stacks

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/lab/harness"
)

var (
	stacksPattern = flag.String("stacks", "", "run the stacks that match this regexp")
	pythonProgram = flag.String("python", "python3", "a Python interpreter that has grpcio")
)

const (
	// callInterval is the pause between the calls of a client.
	callInterval = 100 * time.Millisecond
	// settleTime is how long the clients call after each change.
	settleTime = 2 * time.Second
	// aloneTime is how long the first member waits for the others. It exceeds the time for which a
	// starting member holds the call of a load-balancing client.
	aloneTime = 4 * time.Second
	// pauseTime exceeds the write timeout of Kvorum's server.
	pauseTime = 25 * time.Second
	// snapshotMiB exceeds the buffers of a socket.
	snapshotMiB   = 24
	metadataBytes = 100_000
	// maxDownloads is Kvorum's limit. A further download would take the place of a paused one.
	maxDownloads = 4
)

var phases = []struct {
	name string
	run  func(*trial)
}{
	{"first start", (*trial).firstStart},
	{"rolling restart", (*trial).rollingRestart},
	{"replacement", (*trial).replacement},
	{"failover", (*trial).failover},
	{"large metadata", (*trial).largeMetadata},
	{"paused reader", (*trial).pausedReader},
}

func TestStacks(t *testing.T) {
	if *stacksPattern == "" {
		t.Skip(`needs other programs; run "make suite NAME=test-stacks"`)
	}
	for name, password := range map[string]string{"open": "", "auth": "secret"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var onKvorum, onEtcd map[cell]*tally
			t.Run("kvorum", func(t *testing.T) { onKvorum = runTrial(t, nil, password) })
			t.Run("etcd", func(t *testing.T) {
				onEtcd = runTrial(t, []string{harness.Program(t, "3.7")}, password)
			})
			compare(t, onKvorum, onEtcd)
		})
	}
}

// cell is one stack in one phase.
type cell struct{ phase, stack string }

// tally counts the commands of a cell.
type tally struct {
	total    int
	failures []string
}

func (c *tally) String() string {
	switch {
	case c == nil:
		return "not run"
	case len(c.failures) == 0:
		return fmt.Sprintf("0 of %d failed", c.total)
	}
	return fmt.Sprintf("%d of %d failed (%.150s)", len(c.failures), c.total, c.failures[0])
}

// isWorseThan reports whether Kvorum's tally has failures that etcd's does not excuse.
func (c *tally) isWorseThan(onEtcd *tally) bool {
	switch {
	case c == nil || len(c.failures) == 0:
		return false
	case onEtcd == nil || len(onEtcd.failures) == 0:
		return true
	case len(c.failures) == c.total:
		// A stack for which nothing works on Kvorum proves nothing, whatever the cause.
		return true
	}
	// The calls that a fault hits vary from run to run, hence the margin.
	return len(c.failures) > 2*len(onEtcd.failures)+1
}

func TestFailuresOnEtcdExcuseOnlyAsManyOnKvorum(t *testing.T) {
	failed := func(n int) *tally { return &tally{total: 100, failures: make([]string, n)} }
	for _, c := range []struct {
		ours, theirs int
		worse        bool
	}{{0, 0, false}, {1, 0, true}, {3, 1, false}, {4, 1, true}, {100, 100, true}} {
		if failed(c.ours).isWorseThan(failed(c.theirs)) != c.worse {
			t.Errorf("%d failures against etcd's %d: want worse = %t", c.ours, c.theirs, c.worse)
		}
	}
}

func compare(t *testing.T, onKvorum, onEtcd map[cell]*tally) {
	for _, phase := range phases {
		for _, s := range selectedStacks() {
			ours, theirs := onKvorum[cell{phase.name, s.name}], onEtcd[cell{phase.name, s.name}]
			report := t.Logf
			if ours.isWorseThan(theirs) {
				report = t.Errorf
			}
			report("%-15s %-9s Kvorum: %v; etcd: %v", phase.name, s.name, ours, theirs)
		}
	}
}

// trial is one cluster with the clients of all stacks.
type trial struct {
	*harness.Cluster
	clients []client
	// calling is held for reading during each call of underLoad.
	calling sync.RWMutex

	mu      sync.Mutex
	phase   string
	results map[cell]*tally
}

// runTrial takes a cluster through all phases. program is nil for Kvorum.
func runTrial(t *testing.T, program []string, password string) map[cell]*tally {
	c := harness.NewCluster(t, harness.Config{
		Size: 3, Program: program, Flags: []string{"--bcrypt-cost=4"},
	})
	if password != "" { // the first start is then the first one that the clients see
		c.Start(c.Members...)
		c.EnableAuth(password)
		c.AwaitServing(c.Members...)
		c.Kill(c.Members...)
	}
	tr := &trial{Cluster: c, results: make(map[cell]*tally)}
	for _, phase := range phases {
		tr.phase = phase.name
		phase.run(tr)
	}
	c.KeepDir = c.KeepDir && program == nil // failures on etcd are expected
	return tr.results
}

func (tr *trial) record(c client, command, result string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	at := cell{tr.phase, c.name}
	if tr.results[at] == nil {
		tr.results[at] = new(tally)
	}
	counts := tr.results[at]
	counts.total++
	if result != "ok" {
		counts.failures = append(counts.failures, command+": "+result)
		tr.KeepDir = true
	}
}

// forEach runs f for the clients concurrently, and waits.
func forEach(clients []client, f func(client)) {
	var wait sync.WaitGroup
	for _, c := range clients {
		wait.Go(func() { f(c) })
	}
	wait.Wait()
}

func (tr *trial) executeAll(command string) {
	forEach(tr.clients, func(c client) { tr.record(c, command, c.execute(command)) })
}

// underLoad makes a change while all clients write and read, and then checks their watches.
func (tr *trial) underLoad(change func()) {
	ctx, stop := context.WithCancel(tr.Ctx)
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	load.Go(func() { forEach(tr.clients, func(c client) { tr.runLoad(ctx, c) }) })
	change()
	time.Sleep(settleTime)
	stop()
	load.Wait()

	var version int64
	etcd := tr.Members[0].Etcd()
	tr.Until("the key is read", func(ctx context.Context) error {
		resp, err := etcd.Get(ctx, "k")
		if err == nil && len(resp.Kvs) > 0 {
			version = resp.Kvs[0].Version
		}
		return err
	})
	tr.executeAll(fmt.Sprint("watch ", version))
}

func (tr *trial) runLoad(ctx context.Context, c client) {
	for i := 0; ctx.Err() == nil; i++ {
		command := []string{"put 0", "get"}[i%2]
		tr.calling.RLock()
		result := c.execute(command)
		tr.calling.RUnlock()
		tr.record(c, command, result)
		time.Sleep(callInterval)
	}
}

func (tr *trial) firstStart() {
	first := tr.Members[0]
	harness.Must(tr.T, first.Start())
	awaitListener(tr.Cluster, first.Client)
	began := time.Now()
	tr.clients = startClients(tr.Cluster)
	tr.underLoad(func() {
		time.Sleep(aloneTime)
		tr.Start(tr.Others(first)...)
		tr.AwaitServing(first)
		awaitReconnection(began)
	})
}

// awaitReconnection waits until the clients use a member again that has been down since the given
// time. gRPC's backoff is at most a second longer than the outage. Without this wait, a quick
// server would lose its next member while the clients still avoid the previous one.
func awaitReconnection(down time.Time) { time.Sleep(time.Since(down) + time.Second) }

func (tr *trial) rollingRestart() {
	tr.underLoad(func() {
		for _, m := range tr.Members {
			began := time.Now()
			tr.Stop(m)
			tr.Start(m)
			awaitReconnection(began)
		}
	})
}

// replacement removes a running member, and adds an empty one with the same addresses.
func (tr *trial) replacement() {
	old, admin := tr.Members[2], tr.Members[0].Etcd()
	id := old.Header().MemberId
	tr.underLoad(func() {
		old.MayExit.Store(true)
		tr.Until("the member is removed", func(ctx context.Context) error {
			_, err := admin.MemberRemove(ctx, id)
			return unless(err, rpctypes.ErrMemberNotFound)
		})
		began := time.Now()
		old.AwaitExit()
		tr.Wipe(old)
		tr.Until("the member is added", func(ctx context.Context) error {
			_, err := admin.MemberAdd(ctx, []string{old.PeerURL()})
			return unless(err, rpctypes.ErrPeerURLExist)
		})
		old.Flags = append(old.Flags, "--initial-cluster-state=existing")
		tr.Start(old)
		awaitReconnection(began)
	})
}

// unless ignores the error with which a change fails if an earlier attempt has made it.
func unless(err, repeated error) error {
	if errors.Is(err, repeated) {
		return nil
	}
	return err
}

// failover kills the leader between calls. A call in flight would fail on any server.
func (tr *trial) failover() {
	leader := tr.Leader()
	tr.underLoad(func() {
		func() {
			tr.calling.Lock()
			defer tr.calling.Unlock()
			tr.Kill(leader)
			time.Sleep(callInterval) // the clients notice the closed connections
		}()
		time.Sleep(settleTime)
		tr.Start(leader)
	})
}

func (tr *trial) largeMetadata() {
	for range tr.Members {
		tr.executeAll(fmt.Sprint("put ", metadataBytes))
	}
}

func (tr *trial) pausedReader() {
	value := make([]byte, 1<<20)
	_, _ = rand.Read(value) // never fails
	for i := range snapshotMiB {
		_, err := tr.Members[0].Etcd().Put(tr.Ctx, fmt.Sprint("filler/", i), string(value))
		harness.Must(tr.T, err)
	}
	tr.AwaitServing(tr.Members...)
	for group := range slices.Chunk(tr.clients, maxDownloads) {
		forEach(group, tr.pauseDownload)
	}
}

func (tr *trial) pauseDownload(c client) {
	result := c.execute("snapshot")
	if result == "ok" {
		time.Sleep(pauseTime)
		if err := c.cmd.Process.Signal(syscall.SIGCONT); err != nil {
			tr.T.Error(err)
		}
		result = c.result()
	}
	tr.record(c, "snapshot", result)
}
