package main

import (
	"encoding/json"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/ops/memberops"
)

// TestLeaderRequiresMajority checks that the reported leader is the one that a majority recognizes,
// even if a member is unreachable, and that there is none without a majority.
func TestLeaderRequiresMajority(t *testing.T) {
	one, two := startFake(t), startFake(t)
	members := []*pb.Member{
		{ID: 0xa1, Name: "node1", ClientURLs: []string{one.url}},
		{ID: 0xa2, Name: "node2", ClientURLs: []string{two.url}},
		{ID: 0xa3, Name: "node3", ClientURLs: []string{"http://127.0.0.1:1"}},
		{ID: 0xa4, Name: "node4", ClientURLs: []string{one.url}, IsLearner: true},
	}
	one.members = members
	two.status = &pb.StatusResponse{
		Header: &pb.ResponseHeader{MemberId: 0xa2}, Leader: 0xa1, RaftTerm: 3,
	}
	r := runLine(t, "", "leader", "--endpoints", one.url, "-o", "json")
	var leader memberops.Leader
	if err := json.Unmarshal([]byte(r.out), &leader); err != nil || r.status != 0 ||
		leader.ID != "a1" || leader.Term != 3 || leader.FollowedBy != 2 || leader.Voters != 3 {
		t.Errorf("%v\n%v", err, r)
	}
	if r := runLine(t, "", "leader", "--endpoints", one.url); r.status != 0 ||
		!strings.Contains(r.out, "2 of 3") {
		t.Error(r)
	}
	for want, args := range map[string][]string{
		"node1 (a1) is already the leader": {"node1"},
		"kvorum member list":               {"node9"},
		"is a learner":                     {"node4"},
		"not both":                         {"node1", "--any"},
		"requires one member":              {},
		"transferee: choose a voting":      {"A2"},
	} {
		if r := runLine(t, "",
			append([]string{
				"leader", "transfer", "--endpoints", one.url,
			}, args...)...); !strings.Contains(r.out+r.errOut, want) {
			t.Errorf("transfer %q: want %q, got\n%v", args, want, r)
		}
	}
	two.status = &pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: 0xa2}}
	for want, args := range map[int][]string{
		exitFailure: {"leader"}, exitUnavailable: {"leader", "transfer", "node2"},
	} {
		if r := runLine(t, "", append(args, "--endpoints", one.url)...); r.status != want ||
			!strings.Contains(r.out+r.errOut, "kvorum status") {
			t.Errorf("%q without a leader: %v", args, r)
		}
	}
}

// TestLeaderTransfer transfers leadership in a real cluster, by name and with --any, and checks
// that the console API of every member reports the new leader.
func TestLeaderTransfer(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	u := startUp(t, filepath.Join(t.TempDir(), "cluster"), "--base-port", strconv.Itoa(freeBase(t)))
	read := func() memberops.Leader {
		t.Helper()
		r := runLine(t, "", "leader", "-o", "json", "--endpoints", u.summary.Endpoints)
		var l memberops.Leader
		if err := json.Unmarshal([]byte(r.out), &l); err != nil || r.status != 0 {
			t.Fatalf("%v\n%v", err, r)
		}
		return l
	}
	first := read()
	to := "node1"
	if first.Name == to {
		to = "node2"
	}
	if r := runLine(t, "", "leader", "transfer", to, "--endpoints",
		u.summary.Endpoints); r.status != 0 || !strings.Contains(r.out,
		"leadership transferred from "+first.Name) {
		t.Fatal(r)
	}
	second := read()
	if second.Name != to {
		t.Errorf("the leader is %s, want %s", second.Name, to)
	}
	if r := runLine(t, "", "leader", "transfer", "--any", "--endpoints",
		u.summary.Endpoints); r.status != 0 {
		t.Fatal(r)
	}
	if third := read(); third.Name == second.Name {
		t.Errorf("%s is still the leader", third.Name)
	}
	// A transfer waits only for a majority. A linearizable read waits until the member that
	// serves it follows the new leader.
	for _, url := range strings.Split(u.summary.Endpoints, ",") {
		mustRun(t, []string{"--endpoints=" + url}, "get k --prefix")
	}
	for _, url := range strings.Split(u.summary.Endpoints, ",") {
		_, body := httpDo(t, "GET", url+"/console/v1/cluster", "")
		var view monitor.ClusterView
		if err := json.Unmarshal([]byte(body), &view); err != nil || len(view.Members) != 3 ||
			view.Leader != read().ID || !strings.HasPrefix(view.Version, "3.") {
			t.Errorf("the console's data at %s: %v\n%s", url, err, body)
		}
		for _, m := range view.Members {
			if m.Role != "leader" && m.Role != "follower" || m.Disk.TotalBytes == 0 ||
				len(m.Peers) != 2 {
				t.Errorf("the console's data at %s: %+v", url, m)
			}
		}
	}
	u.end(t)
}

// TestLeaderOfMembersThatShareAPort covers a logical cluster whose members are on one machine.
func TestLeaderOfMembersThatShareAPort(t *testing.T) {
	one := startFake(t)
	one.members = nil
	for id := range uint64(3) {
		one.members = append(one.members, &pb.Member{ID: 0xa1 + id, ClientURLs: []string{one.url}})
	}
	expect(t, 0, []string{"leader", "--endpoints", one.url}, "a1")
	one.mu.Lock()
	one.lacksQuorum = true
	one.mu.Unlock()
	expect(t, exitFailure, []string{"leader", "--endpoints", one.url}, "No leader")
}
