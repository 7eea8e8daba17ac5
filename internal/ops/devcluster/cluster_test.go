package devcluster

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/ops/updir"
)

// startFakeCluster runs a cluster of fake nodes with its control socket.
func startFakeCluster(t *testing.T, dir string) (*Cluster, *safeBuffer) {
	t.Helper()
	l, err := openLayout(dir, 2, freeBase(t), procs.Free)
	if err != nil {
		t.Fatal(err)
	}
	out := new(safeBuffer)
	nodes := newCluster(dir, l, newNodeLog(out, false, l), func(i int) []string {
		return []string{os.Args[0], fakeNodeArg, l.Nodes[i].Client}
	})
	control, err := listenControl(dir)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	control.wait.Go(func() { control.runServe(ctx, nodes) })
	t.Cleanup(func() {
		cancel()
		control.close()
		nodes.stopAll()
	})
	return nodes, out
}

func stateText(states []NodeState) string {
	var parts []string
	for _, s := range states {
		parts = append(parts, s.Name+" "+s.State)
	}
	return strings.Join(parts, ", ")
}

func TestActions(t *testing.T) {
	dir := t.TempDir()
	nodes, out := startFakeCluster(t, dir)
	for _, step := range []struct{ action, node, want, err string }{
		{"start", "all", "node1 running, node2 running", ""},
		{"start", "node1", "node1 running, node2 running",
			"start node1: the node is already running"},
		{"kill", "node2", "node1 running, node2 stopped", ""},
		{
			"kill", "2", "node1 running, node2 stopped",
			`kill node2: the node is not running: run "kvorum up start node2" to start it`,
		},
		{"restart", "node2", "node1 running, node2 running", ""},
		{"restart", "node2", "node1 running, node2 running", ""},
		{"pause", "node1", "node1 paused, node2 running", ""},
		{"pause", "node1", "node1 paused, node2 running",
			"pause node1: the node is already paused"},
		{"resume", "node1", "node1 running, node2 running", ""},
		{"resume", "node1", "node1 running, node2 running", "resume node1: the node is not paused"},
		{"pause", "node1", "node1 paused, node2 running", ""},
		{"stop", "node1", "node1 stopped, node2 running", ""},
		{"pause", "all", "node1 stopped, node2 paused", ""},
		{"resume", "all", "node1 stopped, node2 running", ""},
		{"stop", "all", "node1 stopped, node2 stopped", ""},
		{
			"explode", "node1", "node1 stopped, node2 stopped",
			`explode node1: the node is not running: run "kvorum up start node1" to start it`,
		},
		{"start", "node1", "node1 running, node2 stopped", ""},
		{
			"explode", "node1", "node1 running, node2 stopped",
			`explode node1: unknown action "explode"`,
		},
		{
			"start", "node7", "node1 running, node2 stopped",
			`unknown node "node7": specify one of node1, node2, leader, follower or all`,
		},
	} {
		resp, err := Send(dir, Request{
			Action: step.action, Nodes: []string{step.node},
		})
		if got := stateText(resp.Nodes); got != step.want {
			t.Fatalf("%s %s: states %q, want %q\n%s", step.action, step.node, got, step.want, out)
		}
		if (err == nil) != (step.err == "") || err != nil && err.Error() != step.err {
			t.Fatalf("%s %s: error %v, want %q\n%s", step.action, step.node, err, step.err, out)
		}
	}
	nodes.stopAll()
	text := out.String()
	if !strings.Contains(text, "node1 | serving\n") || strings.Contains(text, "exited") {
		t.Fatalf("log:\n%s", text)
	}
}

func TestUnexpectedExitIsLogged(t *testing.T) {
	dir := t.TempDir()
	nodes, out := startFakeCluster(t, dir)
	if _, err := Send(dir, Request{
		Action: "start", Nodes: []string{"node2"},
	}); err != nil {
		t.Fatal(err)
	}
	if text := out.String(); !strings.Contains(text, "up    | start node2\n") {
		t.Errorf("log:\n%s", text)
	}
	node := nodes.members[1]
	if err := node.Signal(os.Kill); err != nil {
		t.Fatal(err)
	}
	<-node.Done()
	if text := out.String(); !strings.Contains(text,
		"up    | node2 exited (signal: killed); run \"kvorum up start node2\" to restart it\n") {
		t.Fatalf("log:\n%s", text)
	}
}

func TestReadyFailsWhenTheNodeExits(t *testing.T) {
	dir := t.TempDir()
	nodes, out := startFakeCluster(t, dir)
	busy, err := net.Listen("tcp", nodes.layout.Load().Nodes[0].Client)
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	_, err = Send(dir, Request{Action: "start", Nodes: []string{"node1"}})
	if err == nil || !strings.HasPrefix(err.Error(), "node1 exited: ") ||
		strings.HasSuffix(err.Error(), "no output") {
		t.Fatalf("got %v\n%s", err, out)
	}
}

func TestControlRejectsMalformedRequests(t *testing.T) {
	dir := t.TempDir()
	startFakeCluster(t, dir)
	address, err := os.ReadFile(filepath.Join(dir, updir.AddressFile))
	if err != nil {
		t.Fatal(err)
	}
	for name, request := range map[string]string{
		"no JSON": "hello\n",
		"endless": `{"action":"` + strings.Repeat("x", maxControlBytes) + `"}`,
	} {
		conn, err := net.Dial("unix", strings.TrimSpace(string(address)))
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, request)
		if resp, _ := io.ReadAll(conn); len(resp) != 0 {
			t.Errorf("%s: got the response %s", name, resp)
		}
		conn.Close()
	}
	if _, err := Send(dir, Request{Action: "status"}); err != nil {
		t.Fatalf("after malformed requests: %v", err)
	}
}

func TestInADeepDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("deep/", 30))
	if err := prepareDir(dir); err != nil {
		t.Fatal(err)
	}
	startFakeCluster(t, dir)
	if _, err := Send(dir, Request{Action: "status"}); err != nil {
		t.Fatal(err)
	}
}

func TestSendAfterShutdown(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, updir.AddressFile),
		[]byte(filepath.Join(dir, "up.sock")),
		0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Send(dir, Request{Action: "status"}); err == nil ||
		!strings.Contains(err.Error(), "is no longer running") {
		t.Fatalf("got %v", err)
	}
}

// TestProbeReady checks that no linearizable read is sent to a node without a leader, which would
// log it as slow, and that a node that requires authentication counts as ready.
func TestProbeReady(t *testing.T) {
	for _, c := range []struct {
		name               string
		leader             uint64
		denied             error
		quorum, ready, ask bool
	}{
		{"a leader", 0xa1, nil, true, true, true},
		{"no leader", 0, nil, true, false, false},
		{"no leader and no quorum", 0, nil, false, true, true},
		{"authentication", 0xa1, rpctypes.ErrGRPCUserEmpty, true, true, true},
		{"a rejected read", 0xa1, rpctypes.ErrGRPCNoLeader, true, false, true},
	} {
		f := &fakeMember{leader: c.leader, denied: c.denied}
		conn, err := client.Open(client.Config{Endpoints: []string{f.serve(t)}})
		if err != nil {
			t.Fatal(err)
		}
		err = probeReady(t.Context(), conn, c.quorum)
		conn.Close()
		if (err == nil) != c.ready || f.asked != c.ask {
			t.Errorf("%s: error %v, read sent: %v", c.name, err, f.asked)
		}
	}
}
