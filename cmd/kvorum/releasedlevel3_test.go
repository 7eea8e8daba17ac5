package main

import (
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
)

// The ports of the recorded logical clusters, which are part of the catalog.
const restoredPort, witnessedPort = "20383", "20384"

// logicalPairFlags returns the flags of both machines, whose shared files are in dir.
func logicalPairFlags(dir string) []string {
	return []string{"--autopilot", "--bcrypt-cost=4", "--archive=" + filepath.Join(dir, "archive"),
		"--witness=" + filepath.Join(dir, "witness")}
}

// TestWriteReleaseLogicalPair is run by "make release". It saves the surviving machine of a pair.
// One of its logical clusters was restored in place, and the other has gained a second replica and
// a witness; see TestReleasedLogicalPair.
func TestWriteReleaseLogicalPair(t *testing.T) {
	if *releaseName == "" {
		t.Skip("only with -write-release")
	}
	saved := t.TempDir()
	a, b := releasedMember(t, saved, "a"), releasedMember(t, t.TempDir(), "b")
	a.run(t, logicalPairFlags(saved)...)
	a.awaitFeatureLevel(t)
	root, witnessed := "--endpoints="+a.client, "--endpoints=127.0.0.1:"+witnessedPort
	mustRun(t, []string{root}, "cluster create witnessed --port "+witnessedPort,
		"cluster create restored --autopilot --root-password=pw --port "+restoredPort)
	mustRun(t, []string{"--endpoints=127.0.0.1:" + restoredPort, "--user=root:pw"},
		"put k first", "put k second")
	awaitOutput(t, "", "cluster", "restore", "restored", "--rev=3", "--dry-run", root)
	mustRun(t, []string{root}, "cluster restore restored --rev=2")
	mustRun(t, []string{root}, "cluster delete --keep 87600h "+deletedClusterID(t, root))

	b.run(t, append(logicalPairFlags(saved), "--join=http://"+a.client,
		"--listen-client-urls=http://127.0.0.2:20385")...) // each machine binds the clusters' ports
	awaitVoters(t, a.client, 2)
	awaitOutput(t, "", "cluster", "update", "witnessed", "--replicas=2", root)
	awaitOutput(t, "", "status", "--can-stop=b", root)
	b.end(t, syscall.SIGTERM)
	for _, endpoints := range []string{root, witnessed} {
		mustRun(t, []string{endpoints, "--timeout=1m"}, "put k single-copy")
	}
	a.end(t, syscall.SIGKILL)
	saveRelease(t, "logical-pair.tar.gz", tarDir(t, saved))
}

// TestReleasedLogicalPair writes to a logical cluster that has a quorum only with the record of its
// witness. It then checks the settings of the restored cluster, and undoes the restore.
func TestReleasedLogicalPair(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	eachSince(t, "0.4.0", "logical-pair.tar.gz", func(t *testing.T, dir string) {
		s, _ := newMember(t, dir, "a", append(logicalPairFlags(dir), stableLeader)...)
		s.start(t)
		root, witnessed := "--endpoints="+s.client, "--endpoints=127.0.0.1:"+witnessedPort
		awaitOutput(t, "single-copy", "get", "k", witnessed)
		mustRun(t, []string{witnessed}, "put k later")

		restored := "--endpoints=127.0.0.1:" + restoredPort
		awaitOutput(t, "first", "get", "k", "--user=root:pw", restored)
		awaitOutput(t, `"autopilot":true`, "cluster", "status", "restored", "-o=json", root)
		mustRun(t, []string{root}, "cluster restore "+deletedClusterID(t, root))
		awaitOutput(t, "second", "get", "k", "--user=root:pw", restored)
	})
}

// deletedClusterID returns the ID of the only deleted logical cluster.
func deletedClusterID(t *testing.T, endpoints string) string {
	t.Helper()
	r := runLine(t, "", "cluster", "list", "--deleted", "-o=json", endpoints)
	match := regexp.MustCompile(`"id":"(\w+)","state":"deleted"`).FindStringSubmatch(r.out)
	if match == nil {
		t.Fatalf("no deleted cluster is listed: %v", r)
	}
	return match[1]
}
