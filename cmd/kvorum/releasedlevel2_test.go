package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The ports of the recorded logical clusters, which are part of the catalog.
const shopPort, deletedPort = "20381", "20382"

// TestWriteReleaseLogical is run by "make release". It saves a machine with a running and a deleted
// logical cluster, and their archives; see TestReleasedLogicalClusters.
func TestWriteReleaseLogical(t *testing.T) {
	if *releaseName == "" {
		t.Skip("only with -write-release")
	}
	tmp := t.TempDir()
	m := releasedMember(t, tmp, "a")
	m.args = append(m.args, "--archive="+filepath.Join(tmp, "archive"))
	m.run(t)
	root := []string{"--endpoints=" + m.client}
	m.awaitFeatureLevel(t)
	mustRun(t, root, "cluster create shop --quota 64MiB --port "+shopPort,
		"cluster create deleted --port "+deletedPort)
	mustRun(t, []string{"--endpoints=127.0.0.1:" + deletedPort}, "put k kept")
	mustRun(t, root, "cluster delete deleted --keep 87600h") // the maximum, ten years
	c := releasedClient(t, "127.0.0.1:"+shopPort, false)
	storeKeys(t, c)
	storeUsers(t, c)
	m.end(t, syscall.SIGTERM) // flushes the earlier writes to the database
	m.run(t)
	c = releasedClient(t, "127.0.0.1:"+shopPort, true)
	last, err := c.Put(t.Context(), "log/long", compressible)
	must(t)(last, err)
	state, err := listing(t.Context(), c, last.Header.Revision)
	must(t)(state, err)
	archives, _ := filepath.Glob(filepath.Join(tmp, "archive", "clusters", "shop-*"))
	awaitRestorable(t, last.Header.Revision, func(dir string, args ...string) bool {
		args = append([]string{"restore", "--from=" + archives[0], "--data-dir=" + dir}, args...)
		return runLine(t, "", args...).status == 0
	})
	m.end(t, syscall.SIGKILL)
	must(t)(nil, os.WriteFile(filepath.Join(tmp, "state.txt"), []byte(state), 0o644))
	saveRelease(t, "logical.tar.gz", tarDir(t, tmp))
}

// TestReleasedLogicalClusters starts a released machine, undeletes one of its logical clusters, and
// restores another from its archive.
func TestReleasedLogicalClusters(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	eachSince(t, "0.3.0", "logical.tar.gz", func(t *testing.T, dir string) {
		want := readFile(t, filepath.Join(dir, "state.txt"))
		archives, _ := filepath.Glob(filepath.Join(dir, "archive", "clusters", "shop-*"))
		restored := filepath.Join(dir, "restored")
		mustRun(t, nil, "restore --keep-revisions --from="+archives[0]+" --data-dir="+restored)
		withoutMembers, _, _ := strings.Cut(want, releasedMembers)
		openReleased(t, restored, withoutMembers)

		s, _ := newMember(t, dir, "a", "--archive="+filepath.Join(dir, "archive"))
		s.start(t)
		var revision int64
		must(t)(fmt.Sscanf(want, "revision %d", &revision))
		c := releasedClient(t, "127.0.0.1:"+shopPort, true)
		if got, err := listing(t.Context(), c, revision); got != want {
			t.Fatalf("the state is\n%s\nwant\n%s\nerror: %v", got, want, err)
		}
		must(t)(c.Put(t.Context(), "written later", "x"))
		if status, err := c.Status(t.Context(), c.Endpoints()[0]); err != nil ||
			status.DbSizeQuota != 64<<20 {
			t.Errorf("the quota was not kept: %v, %v", status, err)
		}
		expect(t, 0, s.command("cluster", "undelete", "deleted"))
		awaitOutput(t, "kept", "get", "k", "--endpoints=127.0.0.1:"+deletedPort)
	})
}

// In each round of the long history, one revision creates keys and the next deletes them. Long
// deleted keys fill the in-memory index with few revisions, which keeps the recorded file small.
const historyRounds, historyKeys = 100, 100

func historyKey(round, i int) string {
	return fmt.Sprintf("%s/%03d/%03d", strings.Repeat("k", 1000), round, i)
}

// TestWriteReleaseDiskIndex is run by "make release". It saves a member that has moved the index of
// its history to disk; see TestReleasedDiskIndex.
func TestWriteReleaseDiskIndex(t *testing.T) {
	if *releaseName == "" {
		t.Skip("only with -write-release")
	}
	tmp := t.TempDir()
	m := releasedMember(t, tmp, "a")
	m.run(t)
	m.awaitFeatureLevel(t)
	c := releasedClient(t, m.client, false)
	for round := range historyRounds {
		var puts []clientv3.Op
		for i := range historyKeys {
			puts = append(puts, clientv3.OpPut(historyKey(round, i), fmt.Sprint(round)))
		}
		must(t)(c.Txn(t.Context()).Then(puts...).Commit())
		must(t)(c.Delete(t.Context(), "k", clientv3.WithPrefix()))
	}
	m.end(t, syscall.SIGTERM)
	m.run(t, "--memory-budget=64MiB") // the index no longer fits
	m.end(t, syscall.SIGTERM)
	requireDiskIndex(t, filepath.Join(tmp, "a"))
	saveRelease(t, "diskindex.tar.gz", tarDir(t, tmp))
}

// TestReleasedDiskIndex reads every revision of a long history, before and after a compaction in
// the part whose index is on disk.
func TestReleasedDiskIndex(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	eachSince(t, "0.3.0", "diskindex.tar.gz", func(t *testing.T, dir string) {
		requireDiskIndex(t, filepath.Join(dir, "a"))
		s, _ := newMember(t, dir, "a")
		s.start(t)
		c := releasedClient(t, s.client, false)
		for _, first := range []int{0, 5} {
			must(t)(c.Compact(t.Context(), int64(2*first+1), clientv3.WithCompactPhysical()))
			for round := first; round < historyRounds; round++ {
				got, err := c.Get(t.Context(), "k", clientv3.WithPrefix(), clientv3.WithLimit(1),
					clientv3.WithRev(int64(2*round+2)))
				must(t)(got, err)
				if got.Count != historyKeys || string(got.Kvs[0].Key) != historyKey(round, 0) ||
					string(got.Kvs[0].Value) != fmt.Sprint(round) {
					t.Fatalf("round %d: %v", round, got)
				}
			}
		}
	})
}

// requireDiskIndex fails unless the database in a data directory has the record of the horizon.
func requireDiskIndex(t *testing.T, dir string) {
	t.Helper()
	state := filepath.Join(dir, "state")
	name := strings.Fields(readFile(t, filepath.Join(state, "CURRENT")))[0]
	db, err := pebble.Open(filepath.Join(state, name), &pebble.Options{ReadOnly: true})
	must(t)(db, err)
	defer db.Close()
	_, value, err := db.Get([]byte("jh"))
	if err != nil {
		_, value, err = db.Get([]byte("h")) // up to release 0.5.0
	}
	if err != nil {
		t.Fatalf("the recorded member has no disk index: %v", err)
	}
	must(t)(nil, value.Close())
}
