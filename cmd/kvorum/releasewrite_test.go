package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
)

var (
	releaseName = flag.String("write-release", "",
		"record the data formats and API surface of a release under this name")
	releaseBinary = flag.String("release-binary", "", "path to the release's kvorum binary")
	releaseEtcd   = flag.String("release-etcd", "", "path to an etcd binary to migrate from")
)

// TestWriteRelease is run by "make release". It stores every kind of data in a cluster of the
// release, and saves the data directory of the remaining member, a snapshot, the archive, and a
// listing of their contents.
func TestWriteRelease(t *testing.T) {
	if *releaseName == "" {
		t.Skip("only with -write-release")
	}
	out, tmp := filepath.Join(releasesDir, *releaseName), t.TempDir()
	if err := os.MkdirAll(out, 0o755); err != nil {
		t.Fatal(err)
	}
	writeSurface(t, releasedMember(t, tmp, "surface"), filepath.Join(out, "surface.txt"))
	first, second := releasedMember(t, tmp, "first"), releasedMember(t, tmp, "second")
	archive := filepath.Join(tmp, "archive")
	first.args = append(first.args, "--archive="+archive)
	second.args = append(second.args, "--archive="+archive)
	firstRuns := first.run(t)
	first.awaitFeatureLevel(t)
	c := releasedClient(t, first.client, false)
	storeKeys(t, c)
	second.run(t, "--join=http://"+first.client)
	awaitVoters(t, second.client, 2)
	// The second member may continue the archive only once the archive has recorded its disk.
	awaitOutput(t, "restored", "restore", "--from="+archive, "--data-dir="+
		filepath.Join(tmp, "try"),
		"--at="+time.Now().Add(2*time.Second).UTC().Format(time.RFC3339))
	mustRun(t, []string{"--endpoints=" + second.client}, "member remove first")
	if err := firstRuns.Wait(); err != nil {
		t.Fatalf("the removed member: %v", err)
	}
	c = releasedClient(t, second.client, false)
	addLearner(t, c)
	storeUsers(t, c)
	second.end(t, syscall.SIGTERM) // flushes the earlier writes to the database
	second.run(t)                  // later writes are only in the Raft log
	c = releasedClient(t, second.client, true)
	must(t)(c.Put(t.Context(), "log/a", compressible))
	last, err := c.Delete(t.Context(), "log/a")
	must(t)(last, err)
	state, err := listing(t.Context(), c, last.Header.Revision)
	must(t)(state, err)
	snapshot := filepath.Join(tmp, "snapshot.db")
	must(t)(exec.CommandContext(t.Context(), *releaseBinary, "snapshot", "save", snapshot,
		"--endpoints="+second.client, "--user=root:"+releasedPassword).CombinedOutput())
	awaitRestorable(t, last.Header.Revision, func(dir string, args ...string) bool {
		args = append([]string{"restore", "--from=" + archive, "--data-dir=" + dir}, args...)
		return exec.CommandContext(t.Context(), *releaseBinary, args...).Run() == nil
	})
	second.end(t, syscall.SIGKILL)
	saveRelease(t, "archive.tar.gz", tarDir(t, archive))
	content, err := os.ReadFile(snapshot)
	must(t)(nil, err)
	must(t)(nil, os.WriteFile(filepath.Join(out, "state.txt"), []byte(state), 0o644))
	saveRelease(t, "snapshot.db.gz", content)
	saveRelease(t, "data.tar.gz", tarDir(t, filepath.Join(tmp, "second")))
}

// TestWriteReleasePair is run by "make release". It saves the witness and the surviving member of
// a pair with autopilot, prefix quotas and attributed changes; see TestReleasedPair.
func TestWriteReleasePair(t *testing.T) {
	if *releaseName == "" {
		t.Skip("only with -write-release")
	}
	saved := t.TempDir()
	a, b := releasedMember(t, saved, "a"), releasedMember(t, t.TempDir(), "b")
	flags := []string{"--autopilot", "--witness=" + filepath.Join(saved, "witness")}
	a.args, b.args = append(a.args, flags...), append(b.args, flags...)
	a.run(t)
	b.run(t, "--join=http://"+a.client)
	awaitVoters(t, a.client, 2)
	awaitOutput(t, "healthy", "witness", "status", "--endpoints="+b.client)
	mustRun(t, []string{"--endpoints=" + a.client}, "quota set --prefix /a/ --max-keys 2",
		"put /a/1 flushed")
	a.end(t, syscall.SIGTERM) // flushes the earlier writes to the database
	a.run(t)
	awaitOutput(t, "healthy", "witness", "status", "--endpoints="+a.client)
	b.end(t, syscall.SIGTERM)
	mustRun(t, []string{"--endpoints=" + a.client, "--timeout=1m"},
		"quota set --prefix /b/ --max-bytes 1KiB", "put /a/2 single-copy")
	a.end(t, syscall.SIGKILL)
	saveRelease(t, "pair.tar.gz", tarDir(t, saved))
}

// TestWriteReleaseMigrated is run by "make release". It saves a directory that the release has
// migrated from etcd, with etcd's retained files; see TestReleasedMigratedDirectory.
func TestWriteReleaseMigrated(t *testing.T) {
	if *releaseName == "" {
		t.Skip("only with -write-release")
	}
	tmp := t.TempDir()
	m := releasedMember(t, tmp, "migrated")
	m.args = append(m.args, "--advertise-client-urls=http://"+m.client,
		"--initial-advertise-peer-urls=http://"+m.peer, "--initial-cluster=migrated=http://"+m.peer)
	m.cmd = exec.CommandContext(t.Context(), *releaseEtcd, m.args[1:]...)
	must(t)(nil, m.cmd.Start())
	storeKeys(t, releasedClient(t, m.client, false))
	must(t)(nil, m.cmd.Process.Signal(syscall.SIGTERM))
	_ = m.cmd.Wait() // etcd exits by the signal
	m.run(t)
	m.awaitFeatureLevel(t)
	addLearner(t, releasedClient(t, m.client, false))
	storeUsers(t, releasedClient(t, m.client, false))
	c := releasedClient(t, m.client, true)
	last, err := c.Put(t.Context(), "log/a", "1")
	must(t)(last, err)
	state, err := listing(t.Context(), c, last.Header.Revision)
	must(t)(state, err)
	m.end(t, syscall.SIGKILL)
	must(t)(nil, os.WriteFile(filepath.Join(tmp, "state.txt"), []byte(state), 0o644))
	saveRelease(t, "migrated.tar.gz", tarDir(t, tmp))
}

// awaitOutput repeats a command until it succeeds and prints text.
func awaitOutput(t *testing.T, text string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for {
		r := runLine(t, "", args...)
		if r.status == 0 && strings.Contains(r.out, text) {
			return
		}
		if !wait.For(ctx, 50*time.Millisecond) {
			t.Fatalf("%q: want %q, got\n%v", args, text, r)
		}
	}
}

// saveRelease compresses content into a file of the release that is being recorded.
func saveRelease(t *testing.T, name string, content []byte) {
	t.Helper()
	dir := filepath.Join(releasesDir, *releaseName)
	must(t)(nil, os.MkdirAll(dir, 0o755))
	must(t)(nil, os.WriteFile(filepath.Join(dir, name), gzipped(t, content), 0o644))
}

// writeSurface records the API surface of the release; see TestReleasedSurface.
func writeSurface(t *testing.T, m *releaseMember, file string) {
	t.Helper()
	m.run(t)
	help := func(command ...string) string {
		command = append(command, "--help")
		text, err := exec.CommandContext(t.Context(), *releaseBinary, command...).Output()
		must(t)(text, err)
		return string(text)
	}
	s := surfaceOf(t, help, m.client, m.peer)
	must(t)(nil, os.WriteFile(file, []byte(s.String()), 0o644))
	m.end(t, syscall.SIGTERM)
}

// must returns a function that fails the test if its second argument is not nil.
func must(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// releaseMember is a member that runs a release's binary in a separate process.
type releaseMember struct {
	client, peer string
	args         []string
	cmd          *exec.Cmd
}

func releasedMember(t *testing.T, dir, name string) *releaseMember {
	m := &releaseMember{client: freeAddress(t), peer: freeAddress(t)}
	m.args = []string{"serve", "--name=" + name, "--data-dir=" + filepath.Join(dir, name),
		"--listen-client-urls=http://" + m.client, peerFlag + m.peer,
		"--strict-reconfig-check=false"}
	return m
}

// run starts the member and waits until it is ready.
func (m *releaseMember) run(t *testing.T, more ...string) *exec.Cmd {
	t.Helper()
	m.cmd = exec.Command(*releaseBinary, append(m.args, more...)...)
	log := new(safeBuffer)
	m.cmd.Stderr = log
	must(t)(nil, m.cmd.Start())
	cmd := m.cmd
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	log.await(t, "ready to serve client requests")
	return m.cmd
}

// awaitFeatureLevel waits until the member writes the newest formats.
func (m *releaseMember) awaitFeatureLevel(t *testing.T) {
	t.Helper()
	awaitOutput(t, fmt.Sprint("feature level: ", level.Max), "status",
		"--endpoints="+m.client)
}

func (m *releaseMember) end(t *testing.T, by os.Signal) {
	t.Helper()
	must(t)(nil, m.cmd.Process.Signal(by))
	if err := m.cmd.Wait(); err != nil && by != syscall.SIGKILL {
		t.Fatal(err)
	}
}

// compressible is a value that feature level 2 stores compressed.
var compressible = strings.Repeat("0123456789", 500)

// storeKeys writes a variety of keys, a partially compacted history, and leases.
func storeKeys(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx, ok := t.Context(), must(t)
	ok(c.Grant(ctx, 1_000_000)) // a lease without keys
	lease, err := c.Grant(ctx, 1_000_000)
	ok(lease, err)
	ended, err := c.Grant(ctx, 1_000_000)
	ok(ended, err)
	for _, value := range []string{"1", "2", "3"} {
		ok(c.Put(ctx, "old/kept", value))
		ok(c.Put(ctx, "old/deleted", value))
	}
	ok(c.Delete(ctx, "old/deleted"))
	ok(c.Put(ctx, "lease/ended", "", clientv3.WithLease(ended.ID)))
	compact, err := c.Put(ctx, "lease/kept", "x", clientv3.WithLease(lease.ID))
	ok(compact, err)
	ok(c.Compact(ctx, compact.Header.Revision))
	ok(c.Revoke(ctx, ended.ID))
	ok(c.Put(ctx, "\x00\xff", "\x00\x01\xfe\xff"))
	ok(c.Put(ctx, "empty", ""))
	ok(c.Put(ctx, "long", compressible))
	ok(c.Put(ctx, "old/deleted", "again"))
	ok(c.Txn(ctx).If(clientv3.Compare(clientv3.Version("old/kept"), "=", 3)).Then(
		clientv3.OpPut("txn/a", "1"), clientv3.OpPut("txn/b", "2", clientv3.WithLease(lease.ID)),
		clientv3.OpDelete("empty")).Commit())
	ok(c.Put(ctx, "txn/b", "3")) // detaches the lease
}

// addLearner adds a learner that never starts.
func addLearner(t *testing.T, c *clientv3.Client) {
	t.Helper()
	must(t)(c.MemberAddAsLearner(t.Context(), []string{"http://127.0.0.1:1"}))
}

// storeUsers creates users and roles, and enables authentication.
func storeUsers(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx, ok := t.Context(), must(t)
	ok(c.UserAdd(ctx, "root", releasedPassword))
	ok(c.UserGrantRole(ctx, "root", "root"))
	ok(c.UserAddWithOptions(ctx, "by-certificate", "", &clientv3.UserAddOptions{NoPassword: true}))
	ok(c.RoleAdd(ctx, "reader"))
	ok(c.RoleGrantPermission(ctx, "reader", "old/", "old0", clientv3.PermissionType(authpb.READ)))
	ok(c.RoleGrantPermission(ctx, "reader", "txn/a", "", clientv3.PermissionType(authpb.READWRITE)))
	ok(c.UserGrantRole(ctx, "by-certificate", "reader"))
	ok(c.AuthEnable(ctx))
}

func gzipped(t *testing.T, content []byte) []byte {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	must(t)(nil, err)
	must(t)(w.Write(content))
	must(t)(nil, w.Close())
	return b.Bytes()
}

// tarDir returns the files below dir as a tar archive.
func tarDir(t *testing.T, dir string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	must(t)(nil, filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		if strings.HasSuffix(name, ".wal") || strings.HasSuffix(name, ".tmp") {
			// etcd preallocates 64 MB. Keep enough zeros for the padding of the last record.
			used := len(bytes.TrimRight(content, "\x00"))
			content = content[:min(len(content), used+4096)]
		}
		relative, err := filepath.Rel(dir, name)
		if err != nil {
			return err
		}
		t.Logf("%9d %s", len(content), relative)
		h := tar.Header{Name: filepath.ToSlash(relative), Mode: 0o600, Size: int64(len(content))}
		if err := w.WriteHeader(&h); err != nil {
			return err
		}
		_, err = w.Write(content)
		return err
	}))
	must(t)(nil, w.Close())
	return b.Bytes()
}
