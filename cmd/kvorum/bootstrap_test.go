package main

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cli/admincmd"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// TestBootstrapExpect starts three members that have only a discovery source. They must form one
// cluster, which survives a restart.
func TestBootstrapExpect(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	peers := []string{freeAddress(t), freeAddress(t), freeAddress(t)}
	var members []*served
	for i, name := range []string{"a", "b", "c"} {
		s := &served{client: freeAddress(t), rest: freeAddress(t)}
		s.args = []string{
			"serve", "--name=" + name, "--data-dir=" + filepath.Join(dir, name),
			"--listen-client-urls=http://" + s.client,
			"--listen-peer-urls=http://" + peers[i], "--listen-rest-urls=http://" + s.rest,
			"--bootstrap-expect=3", "--discover=" + strings.Join(peers, ","),
		}
		members = append(members, s)
	}
	started := make(chan struct{}, 2)
	for _, s := range members[:2] {
		go func() { s.start(t); started <- struct{}{} }()
	}
	members[2].start(t)
	<-started
	<-started
	if r := runLine(t, "", "put", "k", "v", "--endpoints="+members[0].client); r.status != 0 {
		t.Fatal(r)
	}
	for _, s := range members {
		if r := runLine(t, "", "get", "k", "--endpoints="+s.client); r.out != "v" {
			t.Error(r)
		}
	}
	for _, peer := range peers { // the peer ports now serve their regular HTTP endpoints
		resp, err := http.Get("http://" + peer + "/members")
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%v %v", resp, err)
		}
		resp.Body.Close()
	}
	// A restarted member does not depend on discovery.
	members[1].stop()
	<-members[1].result
	members[1].args[len(members[1].args)-1] = "--discover=http://127.0.0.1:1"
	members[1].start(t)
	if r := runLine(t, "", "get", "k", "--endpoints="+members[1].client); r.out != "v" {
		t.Error(r)
	}
}

// TestWaitingMemberStops checks that a member that is waiting for its peers reports liveness, and
// exits with status 0 when it is stopped.
func TestWaitingMemberStops(t *testing.T) {
	s := &served{client: freeAddress(t), rest: freeAddress(t)}
	peer := freeAddress(t)
	s.args = []string{
		"serve", "--data-dir=" + filepath.Join(t.TempDir(), "d"),
		"--listen-client-urls=http://" + s.client, "--listen-peer-urls=http://" + peer,
		"--bootstrap-expect=2", "--discover=" + peer,
	}
	s.run(t)
	s.log.await(t, "waiting for the other members of a new cluster",
		"found 1 of 2 members: default")
	// The member is alive, so it must not be restarted, but it is not ready for requests.
	for path, want := range map[string]int{"livez": 200, "readyz": 503, "health": 503} {
		resp, err := http.Get("http://" + s.client + "/" + path)
		if err != nil || resp.StatusCode != want {
			t.Fatalf("/%s: %v %v, want %d", path, resp, err, want)
		}
		resp.Body.Close()
	}
	s.stop()
	if status := <-s.result; status != 0 {
		t.Errorf("status %d:\n%s", status, s.log)
	}
}

// newMember configures a member with unused addresses and without the strict reconfiguration check.
func newMember(t *testing.T, dir, name string, more ...string) (s *served, peer string) {
	t.Helper()
	peer = "http://" + freeAddress(t)
	s = &served{client: freeAddress(t), rest: freeAddress(t)}
	s.args = append([]string{
		"serve", "--name=" + name, "--data-dir=" + filepath.Join(dir, name),
		"--listen-client-urls=http://" + s.client, "--listen-peer-urls=" + peer,
		"--listen-rest-urls=http://" + s.rest, "--strict-reconfig-check=false",
		"--heartbeat-interval=20", "--election-timeout=200",
	}, more...)
	return s, peer
}

// awaitVoters waits until the cluster has exactly want members, all voting, and returns them by
// name.
func awaitVoters(t *testing.T, at string, want int) map[string]memberops.Member {
	t.Helper()
	for {
		r := runLine(t, "", "member", "list", "-o", "json", "--endpoints="+at)
		var list []memberops.Member
		if r.status == 0 {
			if err := json.Unmarshal([]byte(r.out), &list); err != nil {
				t.Fatal(err)
			}
		}
		voters := make(map[string]memberops.Member)
		for _, m := range list {
			if !m.Learner {
				voters[m.Name] = m
			}
		}
		if len(voters) == want && len(list) == want {
			return voters
		}
		if !wait.For(t.Context(), 20*time.Millisecond) {
			t.Fatalf("the cluster never reached %d voters: %v", want, r)
		}
	}
}

// TestJoin grows a single-member cluster with --join, then replaces one member and removes one.
func TestJoin(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, peerA := newMember(t, dir, "a")
	a.start(t)
	must := func(want string, args ...string) {
		t.Helper()
		if r := runLine(t, "", args...); r.status != 0 || !strings.Contains(r.out, want) {
			t.Fatalf("%q: want %q, got %v", args, want, r)
		}
	}
	must("OK", "put", "k", "v", "--endpoints="+a.client)
	if r := runLine(t, "", "member", "remove", "a", "--endpoints="+a.client); r.status != 1 ||
		strings.Contains(r.errOut, "may or may not") ||
		!strings.Contains(r.errOut, "`kvorum member list`") {
		t.Errorf("removing the last member: %v", r)
	}
	b, _ := newMember(t, dir, "b", "--join="+a.client)
	b.start(t)
	awaitVoters(t, a.client, 2)
	c, _ := newMember(t, dir, "c", "--join=http://127.0.0.1:1,"+peerA) // by a peer URL
	c.start(t)
	voters := awaitVoters(t, b.client, 3)
	must("v", "get", "k", "--endpoints="+c.client)

	// A restarted member ignores --join.
	c.stop()
	<-c.result
	c.args[len(c.args)-1] = "--join=http://127.0.0.1:1"
	c.start(t)
	must("v", "get", "k", "--endpoints="+c.client)

	// d replaces c, and c exits.
	d, peerD := newMember(t, dir, "d", "--join="+a.client)
	swapped := make(chan result, 1)
	go func() {
		swapped <- runLine(t, "", "member", "replace", "c", peerD,
			"--endpoints="+a.client+","+b.client, "--name=d", "--timeout=20s")
	}()
	for !strings.Contains(runLine(t, "", "member", "list", "--endpoints="+a.client).out, peerD) {
		if !wait.For(t.Context(), 20*time.Millisecond) {
			t.Fatal("the replacement was never added")
		}
	}
	d.start(t)
	if r := <-swapped; r.status != 0 || !strings.Contains(r.out,
		"replaced member "+voters["c"].ID) ||
		!strings.Contains(r.out, "kvorum serve --name d --listen-peer-urls "+peerD) {
		t.Fatalf("%v", r)
	}
	if status := <-c.result; status != 0 {
		t.Fatalf("the replaced member exited with status %d\n%s", status, c.log)
	}
	c.log.await(t, "this member has been removed from the cluster; exiting")
	must("v", "get", "k", "--endpoints="+d.client)

	// A removed member cannot restart.
	if r := runLine(t, "", c.args...); r.status == 0 || !strings.Contains(r.errOut, "removed") {
		t.Errorf("restarting a removed member: %v", r)
	}
	// A member that has lost its data is rejected. After its removal, it can join again with the
	// same URL.
	voters = awaitVoters(t, a.client, 3)
	d.stop()
	<-d.result
	if err := os.RemoveAll(filepath.Join(dir, "d")); err != nil {
		t.Fatal(err)
	}
	if r := runLine(t, "", d.args...); r.status != exitUsage ||
		!strings.Contains(r.errOut, "kvorum member replace "+voters["d"].ID+" "+peerD) {
		t.Fatalf("a wiped member: %v", r)
	}
	must("removed from cluster", "member", "remove", "d", "--endpoints="+a.client+","+b.client,
		"--timeout=20s")
	d.start(t)
	awaitVoters(t, d.client, 3)
	must("v", "get", "k", "--endpoints="+d.client)
}

// TestExisting adds a member with etcd's procedure: member add, then --initial-cluster-state
// existing.
func TestExisting(t *testing.T) {
	dir := t.TempDir()
	a, peerA := newMember(t, dir, "a")
	a.start(t)
	b, peerB := newMember(t, dir, "b", "--initial-cluster-state=existing")
	rejected := func(cluster, want string) {
		t.Helper()
		if r := runLine(t, "", append(b.args, "--initial-cluster="+cluster)...); r.status == 0 ||
			!strings.Contains(r.errOut, want) {
			t.Errorf("%s: %v", cluster, r)
		}
	}
	rejected("b="+peerB,
		"cannot fetch cluster info from peer urls: could not retrieve cluster information from "+
			"the given URLs")
	rejected("a="+peerA+",b="+peerB, "member count is unequal")
	r := runLine(t, "", "member", "add", "b", "--peer-urls="+peerB, "-o", "json",
		"--endpoints="+a.client)
	var added admincmd.MemberAddResult
	if err := json.Unmarshal([]byte(r.out), &added); err != nil || !added.Member.Learner ||
		added.StartEtcd[len(added.StartEtcd)-2] != "--initial-cluster-state" {
		t.Fatalf("%v %v", err, r)
	}
	rejected("a="+peerA+",c="+peerB+",b=http://127.0.0.1:1", "member count is unequal")
	rejected("a="+peerA+",b=http://127.0.0.1:1", "no match found")
	b.args = append(b.args, "--initial-cluster=a="+peerA+",b="+peerB)
	b.start(t)
	awaitVoters(t, b.client, 2)
}

// TestUpAddAndRemove adds members to a local cluster and removes them.
func TestUpAddAndRemove(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := filepath.Join(t.TempDir(), "cluster")
	u := startUp(t, dir, "--nodes", "1", "--base-port", strconv.Itoa(freeBase(t)))
	must := func(want string, args ...string) {
		t.Helper()
		if r := runLine(t, "", args...); r.status != 0 || !strings.Contains(r.out, want) {
			t.Fatalf("%q: want %q, got\n%v\nlog:\n%s", args, want, r, u.log)
		}
	}
	must("OK", "put", "k", "v", "--endpoints", u.summary.Endpoints)
	must("node2", "up", "add", "--dir", dir)
	awaitVoters(t, u.summary.Endpoints, 2)
	second := updir.Endpoints(dir)[1]
	must("v", "get", "k", "--endpoints", second)
	must("node2", "up", "restart", "node2", "--dir", dir)
	must("v", "get", "k", "--endpoints", second)
	u.end(t)

	u = startUp(t, dir)
	if len(u.summary.Nodes) != 2 {
		t.Fatalf("%+v", u.summary)
	}
	must("v", "get", "k", "--endpoints", second)
	must("node1", "up", "remove", "node2", "--dir", dir)
	if list := awaitVoters(t, u.summary.Nodes[0].Client, 1); list["node1"].ID == "" {
		t.Errorf("%v", list)
	}
	if r := runLine(t, "", "up", "start", "node2", "--dir", dir); r.status != exitUsage {
		t.Errorf("starting a removed node: %v", r)
	}

	at := u.summary.Nodes[0].Client
	must("", "user", "add", "root", "--new-user-password", "secret", "--endpoints", at)
	must("", "user", "grant-role", "root", "root", "--endpoints", at)
	must("", "auth", "enable", "--endpoints", at)
	if r := runLine(t, "", "up", "add", "--dir", dir); r.status != exitDenied ||
		!strings.Contains(r.errOut, "--user root") {
		t.Errorf("up add without credentials: %v", r)
	}
	if r := runLine(t, "", "up", "add", "--dir", dir, "--user",
		"root:wrong"); r.status != exitDenied || !strings.Contains(r.errOut,
		"invalid user ID or password: check --user and --password") {
		t.Errorf("up add with a wrong password: %v", r)
	}
	must("node3", "up", "add", "--dir", dir, "--user", "root:secret")
	if strings.Contains(u.log.String(), "user name is empty") {
		t.Errorf("the joining member did not authenticate:\n%s", u.log)
	}
	must("node3", "up", "remove", "node1", "--dir", dir, "--user", "root:secret")
	u.end(t)
}

// TestNoSecondCluster starts an empty member whose --initial-cluster names a running cluster to
// which it does not belong, as happens when a removed machine returns. It must not bootstrap: two
// such members would form a second cluster.
func TestNoSecondCluster(t *testing.T) {
	dir := t.TempDir()
	a, peerA := newMember(t, dir, "a")
	a.start(t)
	b, peerB := newMember(t, dir, "b")
	b.args = append(b.args, "--initial-cluster=a="+peerA+",b="+peerB)
	b.run(t)
	select {
	case status := <-b.result:
		if status != 2 || !strings.Contains(b.log.String(), "--join "+peerA) {
			t.Errorf("status %d:\n%s", status, b.log)
		}
	case <-time.After(time.Minute):
		t.Errorf("the member did not exit:\n%s", b.log)
	}
	if _, err := os.Stat(filepath.Join(dir, "b")); err == nil {
		t.Error("the member left a data directory behind")
	}
}

// TestWipedAndReplaced wipes each initial member in turn. After member replace, the member must
// rejoin with its original flags, and the printed start command must not use its own URL for
// --join.
func TestWipedAndReplaced(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	var members []*served
	var peers, list []string
	for _, name := range []string{"a", "b", "c"} {
		m, peer := newMember(t, dir, name)
		members, peers, list = append(members, m), append(peers, peer), append(list, name+"="+peer)
	}
	started := make(chan struct{}, len(members))
	for _, m := range members {
		m.args = append(m.args, "--initial-cluster="+strings.Join(list, ","))
		go func() { m.start(t); started <- struct{}{} }()
	}
	for range members {
		<-started
	}
	endpoints := "--endpoints=" + members[0].client + "," + members[1].client + "," +
		members[2].client
	for i := range members { // so that the wiped member is also the first in the list
		wiped := members[i]
		wiped.stop()
		<-wiped.result
		if err := os.RemoveAll(filepath.Join(dir, string(rune('a'+i)))); err != nil {
			t.Fatal(err)
		}
		if r := runLine(t, "", wiped.args...); r.status != exitUsage ||
			!strings.Contains(r.errOut, "kvorum member replace") {
			t.Fatalf("before member replace: %v", r)
		}
		swapped := make(chan result, 1)
		go func() {
			swapped <- runLine(t, "", "member", "replace", string(rune('a'+i)), peers[i], endpoints,
				"--timeout=20s")
		}()
		for !strings.Contains(runLine(t, "", "member", "list", endpoints).out, "(not started)") {
			if !wait.For(t.Context(), 20*time.Millisecond) {
				t.Fatal("the replacement was never added")
			}
		}
		wiped.start(t)
		r := <-swapped
		_, join, _ := strings.Cut(r.out, "--join ")
		join, _, _ = strings.Cut(join, "\n")
		if r.status != 0 || join == "" || strings.Contains(join, peers[i]) {
			t.Errorf("member %d: %v", i, r)
		}
		wiped.stop()
		<-wiped.result
		wiped.start(t) // restart with the same flags
	}
	awaitVoters(t, members[0].client, 3)
}
