package main

import (
	"context"
	"encoding/json"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
	"github.com/kvorum/kvorum/internal/cli/raftadmincmd"
)

// fakeAdmin is a RaftAdmin server that records its requests. Successive operations fail with the
// errors in results; an empty error, or an exhausted list, means success with index 3.
type fakeAdmin struct {
	raftadminpb.UnimplementedRaftAdminServer
	address string
	health  *health.Server

	mu         sync.Mutex
	requests   []string
	results    []string
	errByToken map[string]string // error text by operation token
}

func startFakeAdmin(t *testing.T, leads bool, results ...string) *fakeAdmin {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &fakeAdmin{
		address: listener.Addr().String(), health: health.NewServer(), results: results,
		errByToken: make(map[string]string),
	}
	f.setLeader(leads)
	server := grpc.NewServer()
	raftadminpb.RegisterRaftAdminServer(server, f)
	healthpb.RegisterHealthServer(server, f.health)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(listener)
	}()
	t.Cleanup(func() { server.Stop(); <-done })
	return f
}

func (f *fakeAdmin) setLeader(leads bool) {
	f.health.SetServingStatus(raftadminpb.LeaderHealth,
		map[bool]healthpb.HealthCheckResponse_ServingStatus{
			true:  healthpb.HealthCheckResponse_SERVING,
			false: healthpb.HealthCheckResponse_NOT_SERVING}[leads])
}

func (f *fakeAdmin) record(what string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests = append(f.requests, what)
}

func (f *fakeAdmin) begin(what string) (*raftadminpb.Future, error) {
	f.record(what)
	f.mu.Lock()
	defer f.mu.Unlock()
	token := strings.Repeat("t", len(f.errByToken)+1)
	f.errByToken[token] = ""
	if len(f.results) > 0 {
		f.errByToken[token], f.results = f.results[0], f.results[1:]
	}
	return &raftadminpb.Future{OperationToken: token}, nil
}

func (f *fakeAdmin) AddVoter(
	_ context.Context, r *raftadminpb.AddVoterRequest,
) (*raftadminpb.Future, error) {
	return f.begin("AddVoter " + raftadmincmd.Text(r.ProtoReflect()))
}

func (f *fakeAdmin) ApplyLog(
	_ context.Context, r *raftadminpb.ApplyLogRequest,
) (*raftadminpb.Future, error) {
	return f.begin("ApplyLog " + raftadmincmd.Text(r.ProtoReflect()))
}

func (f *fakeAdmin) LeadershipTransfer(
	context.Context, *raftadminpb.LeadershipTransferRequest,
) (*raftadminpb.Future, error) {
	f.setLeader(false) // the token remains valid only on this member
	return f.begin("LeadershipTransfer")
}

func (f *fakeAdmin) Await(
	_ context.Context, r *raftadminpb.Future,
) (*raftadminpb.AwaitResponse, error) {
	f.record("Await " + r.OperationToken)
	f.mu.Lock()
	defer f.mu.Unlock()
	text := f.errByToken[r.OperationToken]
	if text != "" {
		return &raftadminpb.AwaitResponse{Error: text}, nil
	}
	return &raftadminpb.AwaitResponse{Index: 3}, nil
}

func (f *fakeAdmin) Forget(
	_ context.Context, r *raftadminpb.Future,
) (*raftadminpb.ForgetResponse, error) {
	f.record("Forget " + r.OperationToken)
	return &raftadminpb.ForgetResponse{}, nil
}

func (f *fakeAdmin) State(
	context.Context, *raftadminpb.StateRequest,
) (*raftadminpb.StateResponse, error) {
	return &raftadminpb.StateResponse{}, nil
}

func (f *fakeAdmin) LastContact(
	context.Context, *raftadminpb.LastContactRequest,
) (*raftadminpb.LastContactResponse, error) {
	return &raftadminpb.LastContactResponse{UnixNano: -6795364578871345152}, nil
}

func (f *fakeAdmin) GetConfiguration(
	context.Context, *raftadminpb.GetConfigurationRequest,
) (*raftadminpb.GetConfigurationResponse, error) {
	return &raftadminpb.GetConfigurationResponse{
		Servers: []*raftadminpb.GetConfigurationResponse_Server{
			{Id: "nodeA", Address: "localhost:50051"},
			{Id: "nodeB", Address: "localhost:50052", Suffrage: 2}, {Id: "c", Suffrage: 7}},
	}, nil
}

// TestRaftadminTranscript checks the output against that of the original raftadmin, plus what the
// original omits: zero values and the exit status.
func TestRaftadminTranscript(t *testing.T) {
	f := startFakeAdmin(t, true, "", "configuration changed since 1 (latest is 4)",
		"node is not the leader")
	for _, c := range []struct{ args, want string }{
		{"add_voter nodeB localhost:50052 0", `Response: index: 3
! Invoking AddVoter(id: "nodeB" address: "localhost:50052" previous_index: 0)
! Response: operation_token: "t"
! Invoking Await(operation_token: "t")
`},
		{"AddVoter nodeB localhost:50052 1", `! Invoking AddVoter(id: "nodeB" address: "localhost:50052" previous_index: 1)
! Response: operation_token: "tt"
! Invoking Await(operation_token: "tt")
! kvorum: add_voter: configuration changed since 1 (latest is 4): run "kvorum raftadmin TARGET stats" to get latest_configuration_index
exit status 1
`},
		{
			"add_voter nodeB localhost:50052 -o json",
			"! kvorum: add_voter: node is not the leader: send the request to the leader: kvorum " +
				"raftadmin --leader multi:///TARGET,...\nexit status 1\n",
		},
		{"add_voter nodeB localhost:50052 -o json", "{\"index\":3}\n"},
		{"state", "Response: state: FOLLOWER\n! Invoking State()\n"},
		{"state -o json", "{\"state\":\"FOLLOWER\"}\n"},
		{
			"last_contact",
			"Response: unix_nano: -6795364578871345152 (never)\n! Invoking LastContact()\n",
		},
		{"get_configuration", `Response:
ID     SUFFRAGE  ADDRESS
nodeA  VOTER     localhost:50051
nodeB  STAGING   localhost:50052
c      7
! Invoking GetConfiguration()
`},
		{
			"get_configuration -o json",
			`{"servers":[{"address":"localhost:50051","id":"nodeA","suffrage":"VOTER"},` +
				`{"address":"localhost:50052","id":"nodeB","suffrage":"STAGING"},{"address":"","id":"c","suffrage":"7"}]}` + "\n",
		},
		{
			"await tt",
			"! Invoking Await(operation_token: \"tt\")\n! kvorum: await: configuration changed " +
				"since 1 (latest is 4): " +
				"run \"kvorum raftadmin TARGET stats\" to get latest_configuration_index\nexit " +
				"status 1\n",
		},
		{"forget tt", "Response: done\n! Invoking Forget(operation_token: \"tt\")\n"},
		{
			"verify_leader",
			"! Invoking VerifyLeader()\n! kvorum: verify_leader: rpc error: code = Unimplemented " +
				"desc = method VerifyLeader not implemented: " +
				"the server does not implement this RaftAdmin method\nexit status 1\n",
		},
	} {
		r := runLine(t, "", append([]string{"raftadmin", f.address}, strings.Fields(c.args)...)...)
		if got := strings.ReplaceAll(r.String(), f.address, "TARGET"); got != c.want {
			t.Errorf("%s: got\n%s\nwant\n%s", c.args, got, c.want)
		}
	}
	if got := strings.Join(f.requests, "\n"); strings.Count(got, "Forget") != 5 {
		t.Errorf("every token should have been forgotten:\n%s", got)
	}
}

func TestRaftadminUsageErrors(t *testing.T) {
	for _, c := range []struct{ args, want string }{
		{
			"", "raftadmin requires TARGET and COMMAND, got []; the commands are add_nonvoter, " +
				"add_voter, applied_index, apply_log, await, barrier, demote_voter, forget, " +
				"get_configuration, last_contact, last_index, leader, leadership_transfer, " +
				"leadership_transfer_to_server, remove_server, shutdown, snapshot, state, stats, " +
				"verify_leader (see kvorum raftadmin --help)",
		},
		{"h:1", `got ["h:1"]`},
		{"h:1 nosuch", `unknown command "nosuch"`},
		{"h:1 add_votre a b", `unknown command "add_votre", did you mean add_voter?`},
		{
			"h:1 add_voter a",
			"add_voter: 1 arguments are too few; usage: kvorum raftadmin <target> add_voter <id> " +
				"<address> [<previous_index>]",
		},
		{"h:1 state now",
			"state: 1 arguments are too many; usage: kvorum raftadmin <target> state"},
		{"h:1 add_voter a b c", `previous_index "c": expected a number`},
		{"h:1 add_voter a b -1", "unknown flag -1"},
		{"h state", `target "h"`},
		{"multi:/// state", `target "multi:///": expected 1 to 64 addresses`},
		{"multi:///h:1,h state", `target "multi:///h:1,h"`},
		{"multi:///" + strings.Repeat("h:1,", 65) + " state", "expected 1 to 64 addresses"},
		{"h:1 state --timeout=0s", "must be a positive duration"},
		{"h:1 state --txn", "--txn requires the command apply_log"},
		{"h:1 apply_log nonsense --txn", "see kvorum txn --help for the syntax"},
		{"h:1 state --password=x", "requires --user"},
	} {
		r := runLine(t, "", append([]string{"raftadmin"}, strings.Fields(c.args)...)...)
		if r.status != exitUsage || !strings.Contains(r.errOut, c.want) || r.out != "" ||
			strings.Count(r.errOut, "\n") != 1 {
			t.Errorf("%s: want %q, got\n%v", c.args, c.want, r)
		}
	}
	for _, m := range raftadmincmd.Methods() {
		if raftadmincmd.Help[string(m.Name())] == "" {
			t.Errorf("%s has no help", m.Name())
		}
	}
}

// TestRaftadminLeader checks that --leader finds the leader among several targets, waits for one,
// retries after a leader change, and sends Await to the member that started the operation.
func TestRaftadminLeader(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	follower := startFakeAdmin(t, false)
	leader := startFakeAdmin(t, true, "", "node is not the leader")
	target := "multi:///127.0.0.1:1,dns:///" + follower.address + "," + leader.address
	for _, command := range []string{"leadership_transfer", "apply_log"} {
		leader.setLeader(true)
		args := []string{"raftadmin", "--leader", target, command}
		if command == "apply_log" {
			args = append(args, "a\xffb")
		}
		if r := runLine(t, "", args...); r.status != 0 ||
			!strings.HasSuffix(r.out, "Response: index: 3\n") {
			t.Fatalf("%s: %v", command, r)
		}
	}
	// Await goes to the same member, although it is no longer the leader.
	want := []string{"LeadershipTransfer", "Await t", "Forget t",
		// The first attempt fails with "not the leader" and is retried.
		`ApplyLog data: "a\xffb" extensions: ""`, "Await tt", "Forget tt",
		`ApplyLog data: "a\xffb" extensions: ""`, "Await ttt", "Forget ttt"}
	if !slices.Equal(leader.requests, want) || len(follower.requests) != 0 {
		t.Errorf("the leader received %q and the follower %q, want %q", leader.requests,
			follower.requests, want)
	}

	leader.setLeader(false)
	r := runLine(t, "", "raftadmin", "--leader", target, "leadership_transfer", "--timeout=2s")
	if r.status != exitUnavailable || !strings.Contains(r.errOut,
		"the request was not sent: gave up waiting for the leader (127.0.0.1:1: ") ||
		!strings.Contains(r.errOut, leader.address+": NOT_SERVING") {
		t.Errorf("without a leader: %v", r)
	}
	r = runLine(t, "", "raftadmin", "--leader", leader.address, "--health_check_service=Other",
		"state", "--timeout=2s")
	if r.status != exitUnavailable || !strings.Contains(r.errOut, "unknown service") {
		t.Errorf("with an unknown health service: %v", r)
	}
	// Without --leader, the first member that responds is used.
	if r := runLine(t, "", "raftadmin", "multi:///127.0.0.1:1,"+
		follower.address, "state"); r.status != 0 {
		t.Errorf("with one of two members reachable: %v", r)
	}
}

// TestRaftadminOnRealMember runs every query and operation that a single member supports, ending
// with shutdown.
func TestRaftadminOnRealMember(t *testing.T) {
	s := newServe(t, filepath.Join(t.TempDir(), "data"))
	s.start(t)
	call := func(args ...string) result {
		t.Helper()
		return runLine(t, "", append([]string{"raftadmin", "--leader", s.client}, args...)...)
	}
	want := func(pattern string, args ...string) string {
		t.Helper()
		r := call(args...)
		found := regexp.MustCompile("^" + pattern +
			"$").FindStringSubmatch(strings.TrimSpace(r.out))
		if r.status != 0 || found == nil {
			t.Errorf("%q: want %s, got\n%v", args, pattern, r)
			return ""
		}
		return found[len(found)-1]
	}
	want("Response: state: LEADER", "state")
	address := want(`Response: address: "(127\.0\.0\.1:\d+)"`, "leader")
	want(`(?s)Response:\nID +SUFFRAGE  ADDRESS\ndefault  VOTER +`+regexp.QuoteMeta(address),
		"get_configuration")
	want("Response: done", "verify_leader")
	before := want(`Response: index: (\d+)`, "barrier")
	index := want(`Response: index: (\d+)`, "apply_log", "then\nput greeting hello", "--txn")
	if i, err := strconv.Atoi(index); err != nil || strconv.Itoa(i-1) != before {
		t.Errorf("the write was applied at index %s, the previous index was %s", index, before)
	}
	if r := runLine(t, "", "get", "greeting", "--endpoints", s.client); r.out != "hello" {
		t.Errorf("what apply_log wrote: %v", r)
	}
	want("Response: index: "+index, "applied_index")
	want("Response: index: "+index, "last_index")
	want(`Response: unix_nano: \d+ \(.*Z, \d+(\.\d+)?m?s ago\)`, "last_contact")
	want("Response: done", "snapshot")
	if r := call("snapshot"); r.status != exitFailure ||
		!strings.Contains(r.errOut, "snapshot: nothing new to snapshot") {
		t.Errorf("a second snapshot: %v", r)
	}
	if r := call("leadership_transfer"); r.status != exitFailure ||
		!strings.Contains(r.errOut, "cannot find peer") {
		t.Errorf("a transfer without another member: %v", r)
	}
	if r := call("leadership_transfer_to_server", "default", address); r.status != exitFailure ||
		!strings.Contains(r.errOut, "cannot transfer leadership to itself") {
		t.Errorf("a transfer to itself: %v", r)
	}
	if r := call("apply_log", "a word"); r.status != exitFailure ||
		!strings.Contains(r.errOut, "data is not an etcdserverpb.TxnRequest") {
		t.Errorf("a log entry of another application: %v", r)
	}
	if r := call("await", "nobody's"); r.status != exitFailure ||
		!strings.Contains(r.errOut, `token "nobody's" unknown`) {
		t.Errorf("an unknown token: %v", r)
	}
	var stats struct{ Stats map[string]string }
	if r := call("stats", "-o", "json"); json.Unmarshal([]byte(r.out), &stats) != nil ||
		stats.Stats["state"] != "Leader" || stats.Stats["last_snapshot_index"] != index ||
		stats.Stats["last_log_index"] != index || stats.Stats["last_snapshot_term"] == "0" {
		t.Errorf("stats: %v", r)
	}
	want("Response: done", "shutdown")
	if status := <-s.result; status != 0 {
		t.Errorf("status %d after shutdown:\n%s", status, s.log)
	}
	start := time.Now()
	r, _ := runToTimeout(t, "--timeout", "refused", "raftadmin", "--leader", s.client, "state")
	if r.status != exitUnavailable || !strings.Contains(r.errOut, "refused") ||
		time.Since(start) > 20*time.Second {
		t.Errorf("a stopped member, after %v: %v", time.Since(start), r)
	}
}

// TestRaftadminRequiresRoot checks authentication and authorization through the command's flags.
func TestRaftadminRequiresRoot(t *testing.T) {
	s := newServe(t, filepath.Join(t.TempDir(), "data"))
	s.args = append(s.args, "--bcrypt-cost=4")
	s.start(t)
	for _, line := range []string{
		"user add root --new-user-password=r", "user add eve --new-user-password=e",
		"user grant-role root root", "auth enable",
	} {
		if r := runLine(t, "", append(strings.Fields(line), "--endpoints="+
			s.client)...); r.status != 0 {
			t.Fatalf("%s: %v", line, r)
		}
	}
	for _, c := range []struct {
		user   string
		status int
		want   string
	}{
		{"--user=root:r", 0, "state: LEADER"},
		{
			"--user=eve:e", exitDenied,
			"permission denied: pass --user with a user that has the root role",
		},
		{"--user=eve:x", exitDenied, "authentication failed"},
		{
			"--timeout=30s", exitDenied,
			"user name is empty: pass --user with a user that has the root role",
		},
	} {
		if r := runLine(t, "", "raftadmin", s.client, "state", c.user); r.status != c.status ||
			!strings.Contains(r.out+r.errOut, c.want) {
			t.Errorf("%s: want status %d and %q, got\n%v", c.user, c.status, c.want, r)
		}
		if c.status == 0 {
			continue
		}
		if r := runLine(t, "", "raftadmin", s.client, "shutdown", c.user); r.status != c.status {
			t.Errorf("shutdown %s: %v", c.user, r)
		}
	}
	if r := runLine(t, "", "raftadmin", s.client, "state", "--user=root:r"); r.status != 0 ||
		!strings.Contains(r.out, "LEADER") {
		t.Errorf("an unauthorized shutdown stopped the member: %v", r)
	}
}
