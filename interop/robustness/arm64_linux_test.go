package robustness

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/retry"
)

var arm64Flag = flag.String("arm64", "", "kvorum `executable` for arm64, to run under qemu-aarch64")

// emulatedThree has a long election timeout, because emulated members are slow.
var emulatedThree = setup{
	size: 3, flags: []string{"--heartbeat-interval=300", "--election-timeout=3000"},
}

// architectures returns the commands that run kvorum natively and under emulation.
func architectures(t *testing.T) (native, emulated []string) {
	if *arm64Flag == "" {
		t.Skip("SKIPPED: requires -arm64 with an executable, such as dist/kvorum-linux-arm64")
	}
	arm64, err := filepath.Abs(*arm64Flag)
	must(t, err)
	kvorum, err := builder(t).Kvorum(t.Context())
	must(t, err)
	return []string{kvorum}, []string{"qemu-aarch64", arm64}
}

// migrateArchitectures moves two of three members to arm64 and back, on the same data directories.
// In between, the third member is replaced and receives its data from arm64.
func migrateArchitectures(native, emulated []string) fault {
	return func(r *run) {
		moved := r.members[:2]
		for _, m := range moved {
			r.restartAs(m, slices.Concat(emulated, m.Command[len(native):]))
		}
		replace(func(r *run) []*member { return r.members[2:] })(r)
		r.awaitWrites(r.members[2], phaseWrites)
		for _, m := range moved { // the native build recovers from a crash of the emulated one
			must(r.t, m.Kill())
			m.Command = slices.Concat(native, m.Command[len(emulated):])
			r.start(m)
		}
	}
}

// TestMixedArchitectures checks that every member has every acknowledged write after the moves.
func TestMixedArchitectures(t *testing.T) {
	native, emulated := architectures(t)
	c := startCluster(t, emulatedThree, native[0])
	writer := c.connect(c.members[0].endpoint)
	writer.SetEndpoints(c.endpoints()...)
	ctx, cancel := context.WithCancel(c.ctx)
	var writing sync.WaitGroup
	stop := func() { cancel(); writing.Wait() }
	defer stop()
	var acknowledged []string
	writing.Go(func() {
		for i := 0; retry.For(ctx, 5*pollInterval); i++ {
			key := fmt.Sprint("key", i)
			attempt, cancel := context.WithTimeout(ctx, 5*attemptTimeout)
			if _, err := writer.Put(attempt, key, "value of "+key); err == nil {
				acknowledged = append(acknowledged, key)
			}
			cancel()
		}
	})
	c.awaitWrites(c.members[0], phaseWrites)
	migrateArchitectures(native, emulated)(&run{load: &load{cluster: c}})
	stop()
	c.compareHashes()
	for _, m := range c.members {
		resp, err := m.client.Get(c.ctx, "key", clientv3.WithPrefix())
		must(t, err)
		values := map[string]string{}
		for _, kv := range resp.Kvs {
			values[string(kv.Key)] = string(kv.Value)
		}
		for _, key := range acknowledged {
			if values[key] != "value of "+key {
				t.Errorf("%s: the acknowledged key %s has the value %q", m.Name, key, values[key])
			}
		}
	}
	t.Logf("%d acknowledged writes", len(acknowledged))
}

// TestRobustnessAcrossArchitectures makes the same moves under etcd's traffic and validation. It
// requires an idle machine, because that traffic's requests time out after 200 ms, so make
// test-arm64 omits it.
func TestRobustnessAcrossArchitectures(t *testing.T) {
	native, emulated := architectures(t)
	s := scenario{
		setup: emulatedThree, workload: etcdLeases, fault: migrateArchitectures(native, emulated),
	}
	s.check(t, native[0], *seedFlag)
}

// TestSnapshotsAcrossArchitectures saves a snapshot on each architecture, and restores it on the
// other one.
func TestSnapshotsAcrossArchitectures(t *testing.T) {
	native, emulated := architectures(t)
	t.Run("amd64-to-arm64", func(t *testing.T) { moveSnapshot(t, native, emulated) })
	t.Run("arm64-to-amd64", func(t *testing.T) { moveSnapshot(t, emulated, native) })
}

func moveSnapshot(t *testing.T, from, to []string) {
	c := startCluster(t, setup{size: 1, from: func(*testing.T) procs.System {
		return procs.System{Name: "kvorum", Command: slices.Concat(from, []string{"serve"})}
	}}, "")
	m := c.members[0]
	ctx, cancel := context.WithTimeout(c.ctx, 3*stepTimeout)
	defer cancel()
	lease, err := m.client.Grant(ctx, 7200)
	must(t, err)
	for i := range 40 { // values of up to 64 KB, and several revisions of each key
		_, err := m.client.Put(ctx, fmt.Sprint("key", i%16), strings.Repeat("v", i*i*i),
			clientv3.WithLease(lease.ID*clientv3.LeaseID(i%2)))
		must(t, err)
	}
	_, err = m.client.Delete(ctx, "key3")
	must(t, err)
	want := m.contents(ctx, t, lease.ID)

	file := filepath.Join(c.dir, "snapshot.db")
	execute(t, c.dir, slices.Concat(from,
		[]string{"snapshot", "save", file, "--endpoints=" + m.endpoint, "--timeout=1m"})...)
	must(t, m.Stop(stepTimeout))
	must(t, os.RemoveAll(m.Dir))
	restore := slices.Concat(to, []string{"import", "etcd-snapshot", file})
	for _, arg := range m.Command {
		if name, _, _ := strings.Cut(arg, "="); slices.Contains([]string{
			"--name", "--data-dir", "--initial-advertise-peer-urls", "--initial-cluster",
			"--initial-cluster-token",
		}, name) {
			restore = append(restore, arg)
		}
	}
	execute(t, c.dir, restore...)
	m.Command = slices.Concat(to, m.Command[len(from):])
	c.start(m)
	if got := m.contents(ctx, t, lease.ID); !slices.Equal(got, want) {
		t.Errorf("the restored data differ:\n%.200q\nexpected:\n%.200q", got, want)
	}
	_, err = m.client.Put(ctx, "restored", "yes")
	must(t, err)
}

// contents describes the current keys, those of a past revision, their hash, and a lease.
func (m *member) contents(ctx context.Context, t *testing.T, id clientv3.LeaseID) (all []string) {
	for _, revision := range []int64{0, 20} {
		resp, err := m.client.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))
		must(t, err)
		all = append(all, fmt.Sprint("revision ", resp.Header.Revision))
		for _, kv := range resp.Kvs {
			all = append(all, kv.String())
		}
	}
	hash, err := m.client.HashKV(ctx, m.endpoint, 0)
	must(t, err)
	lease, err := m.client.TimeToLive(ctx, id, clientv3.WithAttachedKeys())
	must(t, err)
	return append(all, fmt.Sprint("hash ", hash.Hash),
		fmt.Sprintf("lease of %d s with %d keys", lease.GrantedTTL, len(lease.Keys)))
}
