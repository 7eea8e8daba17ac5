package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestInitialSnapshotAndPassword restores an open store behind a password, and lets a second member
// with the same flags add itself.
func TestInitialSnapshotAndPassword(t *testing.T) {
	dir := t.TempDir()
	snapshot := filepath.Join(dir, "snapshot.db")
	old, _ := newMember(t, dir, "old")
	old.start(t)
	mustRun(t, []string{"--endpoints=" + old.client}, "put k saved")
	mustRun(t, []string{"--endpoints=" + old.client}, "snapshot save "+snapshot)
	old.halt()

	flags := []string{
		"--auto-join", "--initial-snapshot=" + snapshot, "--initial-root-password=secret",
		"--bcrypt-cost=4",
	}
	a, peerA := newMember(t, dir, "a", flags...)
	a.start(t)
	must(t)(nil, os.Remove(snapshot)) // a joining member does not need it
	b, peerB := newMember(t, dir, "b", flags...)
	b.args = append(b.args, "--initial-cluster-state=existing",
		"--initial-cluster=a="+peerA+",b="+peerB)
	b.start(t)
	for _, s := range []*served{a, b} {
		got := runLine(t, "", "get", "k", "--user=root:secret", "--endpoints="+s.client,
			"--timeout=1m")
		status, _ := httpDo(t, http.MethodGet, "http://"+s.client+"/kv/k?stale", "")
		if got.out != "saved" || status != http.StatusUnauthorized {
			t.Errorf("root got %v, and an anonymous client the status %d", got, status)
		}
	}
}

// TestLateMemberOfAnEmptyClusterIgnoresTheSnapshot starts an initial member after the cluster's
// first backup, which Bitnami's disasterRecovery passes to every pod.
func TestLateMemberOfAnEmptyClusterIgnoresTheSnapshot(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	snapshot := filepath.Join(dir, "snapshot.db")
	a, peerA := newMember(t, dir, "a")
	b, peerB := newMember(t, dir, "b")
	c, peerC := newMember(t, dir, "c", "--auto-join", "--initial-snapshot="+snapshot)
	for _, s := range []*served{a, b, c} {
		s.args = append(s.args, "--initial-cluster=a="+peerA+",b="+peerB+",c="+peerC)
	}
	a.run(t)
	b.run(t)
	eventually(t, a.command("put", "k", "saved"), "")
	expect(t, 0, a.command("snapshot", "save", snapshot))
	c.start(t)
	eventually(t, c.command("get", "k"), "saved")
}

// TestInitialSnapshotTwice restores one file twice. The members start only if they agree on the
// revision.
func TestInitialSnapshotTwice(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	snapshot, last := filepath.Join(t.TempDir(), "snapshot.db"), int64(0)
	write := func(s *served) {
		eventually(t, s.command("put", "k", "v"), "")
		_, text, _ := strings.Cut(expect(t, 0, s.command("get", "k", "-o=json")).out,
			"mod_revision")
		before := last
		if _, err := fmt.Sscanf(text, `":%d`, &last); err != nil || last <= before {
			t.Fatalf("revision %d follows %d (%v)", last, before, err)
		}
	}
	old, _ := newMember(t, t.TempDir(), "old")
	old.start(t)
	expect(t, 0, old.command("snapshot", "save", snapshot))
	write(old)
	for _, autopilot := range []string{"--autopilot", "--autopilot=false"} {
		flags := []string{"--initial-snapshot=" + snapshot, "--auto-join", autopilot}
		a, peerA := newMember(t, t.TempDir(), "a", flags...)
		b, peerB := newMember(t, t.TempDir(), "b", flags...)
		initial := "--initial-cluster=a=" + peerA + ",b=" + peerB
		a.args, b.args = append(a.args, initial), append(b.args, initial)
		startFounders(t, a, b)
		write(a)
		write(b)
	}
}

// TestInitialSnapshotsDiffer gives the second member another file with as many keys, and follows
// the remedy. It then sets both members aside, and follows that remedy too.
func TestInitialSnapshotsDiffer(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	old, _ := newMember(t, dir, "old")
	old.start(t)
	for _, value := range []string{"wrong", "right"} {
		expect(t, 0, old.command("put", "k", value))
		expect(t, 0, old.command("snapshot", "save", filepath.Join(dir, value)))
	}
	old.halt()
	names, flag := []string{"a", "b"}, "--initial-snapshot="+dir+"/"
	members := newFounders(t, dir, names, flag+"right")
	first, second := members[0], members[1]
	if second.peerURL() < first.peerURL() {
		first, second = second, first
	}
	first.run(t)
	expect(t, exitFailure, append(second.args, flag+"wrong"), "from a different snapshot")
	second.awaitUnlock()
	second.start(t)
	eventually(t, first.command("put", "k", "later"), "")

	for i, m := range members {
		m.halt()
		expect(t, 0, []string{"set-aside", filepath.Join(dir, names[i])})
	}
	for i, m := range members {
		kept := filepath.Join(dir, names[i], ".autopilot")
		m.run(t)
		m.log.await(t, "--initial-snapshot does not bootstrap")
		must(t)(nil, os.Rename(kept, filepath.Join(dir, "kept-"+names[i])))
	}
	awaitResult(t, 0, second.command("get", "k"), "right")
}

// TestClosedUntilAuthIsEnabled starts a member that lacks the quorum to enable it.
func TestClosedUntilAuthIsEnabled(t *testing.T) {
	s, peer := newMember(t, t.TempDir(), "a", "--initial-root-password=secret")
	s.args = append(s.args, "--initial-cluster=a="+peer+",b=http://"+freeAddress(t))
	s.run(t)
	s.log.await(t, "bootstrapping a new cluster")
	for _, url := range []string{s.rest + "/k", s.client + "/kv/k?stale"} {
		if _, body := httpDo(t, http.MethodGet, "http://"+url, ""); !strings.Contains(body,
			"until authentication is enabled") {
			t.Errorf("%s: %s", url, body)
		}
	}
	// From this reason, "kvorum status" concludes that the member is running.
	code, health := httpDo(t, http.MethodGet, "http://"+s.client+"/health", "")
	if code != http.StatusServiceUnavailable || !strings.Contains(health, "RAFT NO LEADER") {
		t.Errorf("/health: %d %s", code, health)
	}
	if status, body := httpDo(t, http.MethodGet, "http://"+s.client+"/livez", ""); status != 200 {
		t.Errorf("/livez: %s", body)
	}
	r := runLine(t, "", "member", "list", "--stale", "--timeout=500ms", "--endpoints="+s.client)
	if r.status == 0 {
		t.Errorf("gRPC is open: %v", r)
	}
}

// TestCallWaitsUntilAuthIsEnabled makes a call that gRPC would fail if its connection were closed.
func TestCallWaitsUntilAuthIsEnabled(t *testing.T) {
	members := newFounders(t, t.TempDir(), []string{"a", "b"}, "--initial-root-password=secret")
	first := members[0]
	first.run(t)
	first.log.await(t, "bootstrapping a new cluster")
	conn, err := grpc.NewClient("passthrough:///"+first.client,
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// A stream is returned once it has been sent. Without the flag, this method would not wait.
	call, err := conn.NewStream(t.Context(), &grpc.StreamDesc{}, pb.Maintenance_Hash_FullMethodName)
	if err == nil {
		err = call.SendMsg(new(pb.HashRequest))
	}
	if err != nil {
		t.Fatal(err)
	}
	members[1].run(t)
	if err := call.RecvMsg(new(pb.HashResponse)); !errors.Is(rpctypes.Error(err),
		rpctypes.ErrUserEmpty) {
		t.Errorf("a call without credentials returned %v", err)
	}
}

// TestRestoreKeepsAutopilot restores into an existing directory, like a volume, and into a new one.
func TestRestoreKeepsAutopilot(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	for flag, want := range map[string]bool{"--autopilot": true, "--autopilot=false": false} {
		dir := t.TempDir()
		archive := filepath.Join(dir, "archive")
		s, _ := newMember(t, dir, "a", flag)
		if s.start(t); want {
			s.log.await(t, "autopilot: set the quota")
		}
		s.halt()
		s.args = append(s.args, "--archive="+archive)
		s.start(t)
		s.log.await(t, "wrote a base snapshot")
		snapshot := filepath.Join(dir, "snapshot.db")
		mustRun(t, []string{"--endpoints=" + s.client}, "snapshot save "+snapshot)
		s.halt()
		for to, command := range map[string]string{
			t.TempDir():                    "restore --from=" + archive,
			filepath.Join(dir, "new"):      "restore --from=" + archive,
			filepath.Join(dir, "imported"): "snapshot restore " + snapshot,
		} {
			mustRun(t, nil, command+" --data-dir="+to)
			if _, err := os.Stat(filepath.Join(to, datadir.AutopilotFile)); (err == nil) != want {
				t.Errorf("%s, %s: %v", flag, command, err)
			}
		}
	}
}
