package robustness

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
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
	kvorum := harness.Program(t, "kvorum")
	return []string{kvorum}, []string{"qemu-aarch64", arm64}
}

// migrateArchitectures moves two of three members to arm64 and back, on the same data directories.
// In between, the third member is replaced and receives its data from arm64.
func migrateArchitectures(native, emulated []string) fault {
	return func(r *run) {
		moved := r.Members[:2]
		for _, m := range moved {
			r.restartAs(m, emulated...)
		}
		replace(func(r *run) []*member { return r.Members[2:] })(r)
		r.awaitWrites(r.Members[2], phaseWrites)
		for _, m := range moved { // the native build recovers from a crash of the emulated one
			r.Kill(m)
			m.Program = serve(native)
			r.Start(m)
		}
	}
}

// TestMixedArchitectures checks that every member has every acknowledged write after the moves.
func TestMixedArchitectures(t *testing.T) {
	native, emulated := architectures(t)
	r := emulatedThree.start(t, native[0])
	load := load.Start(r.Ctx, t, load.Config{
		Writers: 1, Interval: 100 * time.Millisecond, Timeout: 10 * time.Second,
		Write: load.Puts("key", r.Connect(r.Endpoints()...)),
	})
	r.awaitWrites(r.Members[0], phaseWrites)
	migrateArchitectures(native, emulated)(r)
	must(t, load.Verify("key", r.Members...))
	r.compareHashes()
	t.Logf("%d acknowledged writes", len(load.Acked()))
}

// TestRobustnessAcrossArchitectures makes the same moves under etcd's traffic and validation. It
// requires an idle machine, because that traffic's requests time out after 200 ms, so make
// suite NAME=test-arm64 omits it.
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
	r := setup{size: 1, from: func(*testing.T) []string { return serve(from) }}.start(t, "")
	m := r.Members[0]
	ctx, cancel := context.WithTimeout(r.Ctx, 3*r.Poll.Timeout)
	defer cancel()
	lease, err := m.Etcd().Grant(ctx, 7200)
	must(t, err)
	for i := range 40 { // values of up to 64 KB, and several revisions of each key
		_, err := m.Etcd().Put(ctx, fmt.Sprint("key", i%16), strings.Repeat("v", i*i*i),
			clientv3.WithLease(lease.ID*clientv3.LeaseID(i%2)))
		must(t, err)
	}
	_, err = m.Etcd().Delete(ctx, "key3")
	must(t, err)
	want := contents(ctx, t, m, lease.ID)

	file := filepath.Join(r.Dir, "snapshot.db")
	harness.RunIn(t, r.Dir, slices.Concat(from,
		[]string{"snapshot", "save", file, "--endpoints=" + m.Endpoint(), "--timeout=1m"})...)
	r.Stop(m)
	r.Wipe(m)
	restore := []string{"snapshot", "restore", file, "--bump-revision=0"}
	harness.RunIn(t, r.Dir, slices.Concat(to, restore, m.IdentityArgs())...)
	m.Program = serve(to)
	r.Start(m)
	if got := contents(ctx, t, m, lease.ID); !slices.Equal(got, want) {
		t.Errorf("the restored data differ:\n%.200q\nexpected:\n%.200q", got, want)
	}
	_, err = m.Etcd().Put(ctx, "restored", "yes")
	must(t, err)
}

// contents describes the current keys, those of a past revision, their hash, and a lease.
func contents(ctx context.Context, t *testing.T, m *member, id clientv3.LeaseID) (all []string) {
	for _, revision := range []int64{0, 20} {
		resp, err := m.Etcd().Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))
		must(t, err)
		all = append(all, fmt.Sprint("revision ", resp.Header.Revision))
		for _, kv := range resp.Kvs {
			all = append(all, kv.String())
		}
	}
	hash, err := m.Etcd().HashKV(ctx, m.Endpoint(), 0)
	must(t, err)
	lease, err := m.Etcd().TimeToLive(ctx, id, clientv3.WithAttachedKeys())
	must(t, err)
	return append(all, fmt.Sprint("hash ", hash.Hash),
		fmt.Sprintf("lease of %d s with %d keys", lease.GrantedTTL, len(lease.Keys)))
}
