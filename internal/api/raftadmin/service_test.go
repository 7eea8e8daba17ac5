package raftadmin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// await waits for an operation and forgets it, as the command-line client does.
func await(t *testing.T, s *Service, future *raftadminpb.Future, err error) string {
	t.Helper()
	if err != nil {
		return status.Code(err).String() + ": " + status.Convert(err).Message()
	}
	resp, err := s.Await(t.Context(), future)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Forget(t.Context(), future); err != nil {
		t.Fatal(err)
	}
	if resp.Error != "" {
		return resp.Error
	}
	return fmt.Sprint("index ", resp.Index)
}

func TestQueries(t *testing.T) {
	m := newFakeMember()
	s, _ := startService(t, m, nil)
	ctx := t.Context()
	if resp, err := s.AppliedIndex(ctx, nil); err != nil || resp.Index != 11 {
		t.Errorf("AppliedIndex: %v, %v", resp, err)
	}
	if resp, err := s.LastIndex(ctx, nil); err != nil || resp.Index != 13 {
		t.Errorf("LastIndex: %v, %v", resp, err)
	}
	if resp, err := s.Leader(ctx, nil); err != nil || resp.Address != "h:1" {
		t.Errorf("Leader: %v, %v", resp, err)
	}
	if resp, err := s.LastContact(ctx, nil); err != nil || resp.UnixNano != 0 {
		t.Errorf("LastContact before any contact: %v, %v", resp, err)
	}
	m.state.LastContact = time.Unix(1, 2)
	if resp, err := s.LastContact(ctx, nil); err != nil || resp.UnixNano != 1e9+2 {
		t.Errorf("LastContact: %v, %v", resp, err)
	}
	resp, err := s.GetConfiguration(ctx, nil)
	want := &raftadminpb.GetConfigurationResponse{
		Servers: []*raftadminpb.GetConfigurationResponse_Server{
			{
				Suffrage: raftadminpb.GetConfigurationResponse_Server_NONVOTER, Id: "c",
				Address: "h:3",
			},
			{
				Suffrage: raftadminpb.GetConfigurationResponse_Server_VOTER, Id: "nodeA",
				Address: "h:1",
			},
			{
				Suffrage: raftadminpb.GetConfigurationResponse_Server_VOTER, Id: "nodeB",
				Address: "h:2,i:2",
			},
		},
	}
	if err != nil || !proto.Equal(resp, want) {
		t.Errorf("GetConfiguration: %v, %v", resp, err)
	}
	for role, want := range map[replica.Role]raftadminpb.StateResponse_State{
		replica.Follower:  raftadminpb.StateResponse_FOLLOWER,
		replica.Candidate: raftadminpb.StateResponse_CANDIDATE,
		replica.Leader:    raftadminpb.StateResponse_LEADER,
		replica.Learner:   raftadminpb.StateResponse_FOLLOWER,
	} {
		m.state.Role = role
		if resp, err := s.State(ctx, nil); err != nil || resp.State != want {
			t.Errorf("State of a %s: %v, %v", role, resp, err)
		}
	}
	m.follow(0)
	if resp, err := s.Leader(ctx, nil); err != nil || resp.Address != "" {
		t.Errorf("Leader without a leader: %v, %v", resp, err)
	}
}

func TestStats(t *testing.T) {
	m := newFakeMember()
	s, _ := startService(t, m, nil)
	resp, err := s.Stats(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"state": "Leader", "term": "3", "last_log_index": "13", "last_log_term": "3",
		"commit_index": "12", "applied_index": "11", "fsm_pending": "1",
		"last_snapshot_index": "9", "last_snapshot_term": "2", "num_peers": "1",
		"last_contact": "0", "protocol_version": "1",
		"protocol_version_min": "1", "protocol_version_max": "1", "snapshot_version_min": "1",
		"snapshot_version_max":       "1",
		"latest_configuration_index": "4",
		"latest_configuration": "[{Suffrage:Nonvoter ID:c Address:h:3} {Suffrage:Voter " +
			"ID:nodeA Address:h:1} {Suffrage:Voter ID:nodeB Address:h:2,i:2}]",
	} {
		if got := resp.Stats[name]; got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	state := m.state
	state.Role = replica.Follower
	if got := contactText(state, time.Now()); got != "never" {
		t.Errorf("last_contact of a follower before any contact: %s", got)
	}
	state.LastContact = time.Unix(10, 0)
	if got := contactText(state, time.Unix(10, 5e6)); got != "5ms" {
		t.Errorf("last_contact: %s", got)
	}
}

func TestOperations(t *testing.T) {
	m := newFakeMember()
	s, _ := startService(t, m, nil)
	ctx := t.Context()
	verify := func() string { f, err := s.VerifyLeader(ctx, nil); return await(t, s, f, err) }
	apply := func(r *raftadminpb.ApplyLogRequest) string {
		f, err := s.ApplyLog(ctx, r)
		return await(t, s, f, err)
	}
	transfer := func(id, address string) string {
		f, err := s.LeadershipTransferToServer(ctx, &raftadminpb.LeadershipTransferToServerRequest{
			Id: id, Address: address,
		})
		return await(t, s, f, err)
	}
	check := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	check("VerifyLeader", verify(), "index 0")
	f, err := s.Barrier(ctx, nil)
	check("Barrier", await(t, s, f, err), "index 11")
	f, err = s.Snapshot(ctx, nil)
	check("Snapshot", await(t, s, f, err), "index 0")
	f, err = s.LeadershipTransfer(ctx, nil)
	check("LeadershipTransfer", await(t, s, f, err), "index 0")
	check("a transfer by name", transfer("nodeB", ""), "index 0")
	check("a transfer by id and address", transfer("b", "http://h:2,i:2"), "index 0")
	if want := []group.MemberID{0, 0xb, 0xb}; !slices.Equal(m.moved, want) {
		t.Errorf("leadership was moved to %v, want %v", m.moved, want)
	}
	check("a transfer to an unknown member", transfer("nodeX", ""),
		`no member has this ID: "nodeX": use GetConfiguration to list the members`)
	check("a transfer to itself", transfer("nodeA", ""), "cannot transfer leadership to itself")
	check("a transfer to a learner", transfer("c", ""),
		"the member is not a voter: promote it with AddVoter")
	check("a transfer to another address", transfer("nodeB", "h:1"),
		"the address does not match the member ID: nodeB has the address h:2,i:2")
	check("a transfer to an invalid address", transfer("nodeB", "h"), `invalid address, expected host:port: "h"`)
	check("ApplyLog", apply(&raftadminpb.ApplyLogRequest{Data: []byte("x")}), "index 11")
	if !slices.Equal(m.applied, []string{"x"}) {
		t.Errorf("applied %q", m.applied)
	}
	check("ApplyLog with extensions",
		apply(&raftadminpb.ApplyLogRequest{Data: []byte("x"), Extensions: []byte("x")}),
		"extensions are not supported: leave the field empty")
	for err, want := range map[error]string{
		ErrNotLeader:                                "node is not the leader",
		fmt.Errorf("x: %w", replica.ErrUnknown):     "leadership lost while committing log",
		replica.ErrStopped:                          "raft is already shutdown",
		fmt.Errorf("x: %w", replica.ErrOverloaded):  "timed out enqueuing operation",
		ErrNothingNew:                               "nothing new to snapshot",
		fmt.Errorf("%w: x", replica.ErrNoSuccessor): "cannot find peer",
		ErrTransferTimeout:                          "leadership transfer timeout",
		auth.ErrPermissionDenied:                    "etcdserver: permission denied",
		errors.New("anything"):                      "anything",
	} {
		m.fail = err
		check(err.Error(), verify(), want)
	}
}

func TestAwaitUnknownToken(t *testing.T) {
	s, _ := startService(t, newFakeMember(), nil)
	_, err := s.Await(t.Context(), &raftadminpb.Future{OperationToken: "x"})
	if status.Code(err) != codes.Unknown || status.Convert(err).Message() != `token "x" unknown` {
		t.Errorf("Await of an unknown token: %v", err)
	}
	if _, err := s.Forget(t.Context(), &raftadminpb.Future{OperationToken: "x"}); err != nil {
		t.Errorf("Forget of an unknown token: %v", err)
	}
}

// TestEveryMethodRequiresAdmin calls every method of the service as an unauthorized user.
func TestEveryMethodRequiresAdmin(t *testing.T) {
	m := newFakeMember()
	s, _ := startService(t, m, func() { t.Error("the member was stopped") })
	allowed, err := s.VerifyLeader(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	m.deny(auth.ErrPermissionDenied)
	if n := len(raftadminpb.RaftAdmin_ServiceDesc.Methods); n != 20 {
		t.Fatalf("the service has %d methods", n)
	}
	for _, method := range raftadminpb.RaftAdmin_ServiceDesc.Methods {
		resp, err := method.Handler(s, t.Context(), func(req any) error {
			if f, ok := req.(*raftadminpb.Future); ok {
				f.OperationToken = allowed.OperationToken
			}
			return nil
		}, nil)
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: %v, %v", method.MethodName, resp, err)
		}
	}
	if s.shuttingDown() || s.operations.get(allowed.OperationToken) == nil ||
		len(s.operations.byToken) != 1 {
		t.Error("an unauthorized caller changed the service's state")
	}
}

func TestTokensExpireAndAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		s, _ := startService(t, m, nil)
		tokens := make(map[string]bool)
		var oldest, newest *raftadminpb.Future
		for range maxOperations {
			f, err := s.VerifyLeader(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			if tokens[f.OperationToken] || len(f.OperationToken) != 40 ||
				strings.Trim(f.OperationToken, "0123456789abcdef") != "" {
				t.Fatalf("token %q", f.OperationToken)
			}
			tokens[f.OperationToken] = true
			if oldest == nil {
				oldest = f
			}
			newest = f
		}
		synctest.Wait()
		if _, err := s.VerifyLeader(t.Context(), nil); status.Code(err) != codes.ResourceExhausted {
			t.Fatalf("one operation too many: %v", err)
		}
		if _, err := s.Forget(t.Context(), oldest); err != nil {
			t.Fatal(err)
		}
		m.hold = make(chan struct{})
		running, err := s.VerifyLeader(t.Context(), nil)
		if err != nil {
			t.Fatalf("after one was forgotten: %v", err)
		}
		time.Sleep(tokenTTL - time.Second)
		for range 2 { // the result can be fetched repeatedly
			if resp, err := s.Await(t.Context(), newest); err != nil || resp.Error != "" {
				t.Fatalf("a result before its TTL: %v, %v", resp, err)
			}
		}
		time.Sleep(time.Second)
		if _, err := s.Await(t.Context(), newest); status.Code(err) != codes.Unknown {
			t.Fatalf("a result after its TTL: %v", err)
		}
		if n := len(s.operations.byToken); n != 1 {
			t.Errorf("%d operations are left, want only the running one", n)
		}
		time.Sleep(time.Second)
		if resp, err := s.Await(t.Context(), running); err != nil ||
			resp.Error != "timed out enqueuing operation" {
			t.Errorf("an operation without a deadline, after %v: %v, %v", maxOperationTime, resp,
				err)
		}
	})
}

func TestDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		m.hold = make(chan struct{})
		s, _ := startService(t, m, nil)
		call, cancel := context.WithTimeout(t.Context(), time.Minute)
		short, err := s.VerifyLeader(call, nil)
		if err != nil {
			t.Fatal(err)
		}
		cancel() // canceling the call must not cancel its operation
		waiting, giveUp := context.WithTimeout(t.Context(), time.Second)
		defer giveUp()
		if _, err := s.Await(waiting, short); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("an Await with a short deadline: %v", err)
		}
		start := time.Now()
		if resp, err := s.Await(t.Context(), short); err != nil ||
			resp.Error != "timed out enqueuing operation" || time.Since(start) != 59*time.Second {
			t.Errorf("after %v: %v, %v", time.Since(start), resp, err)
		}
		long, err := s.VerifyLeader(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		start = time.Now()
		s.Close()
		if took := time.Since(start); took != 0 {
			t.Errorf("Close waited %v for an operation", took)
		}
		if resp, err := s.Await(t.Context(), long); err != nil ||
			resp.Error != "raft is already shutdown" {
			t.Errorf("an operation canceled by Close: %v, %v", resp, err)
		}
		if _, err := s.VerifyLeader(t.Context(), nil); status.Code(err) != codes.Unavailable {
			t.Errorf("an operation after Close: %v", err)
		}
	})
}

func TestShutdown(t *testing.T) {
	for _, c := range []struct {
		name   string
		forget bool
		want   time.Duration
	}{{"with Forget", true, 0}, {"without Forget", false, shutdownDelay}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				var stopped []time.Duration
				start := time.Now()
				s, _ := startService(t, newFakeMember(), func() {
					mu.Lock()
					defer mu.Unlock()
					stopped = append(stopped, time.Since(start))
				})
				ends := func() []time.Duration {
					mu.Lock()
					defer mu.Unlock()
					return slices.Clone(stopped)
				}
				f, err := s.Shutdown(t.Context(), nil)
				if err != nil {
					t.Fatal(err)
				}
				if resp, err := s.State(t.Context(), nil); err != nil ||
					resp.State != raftadminpb.StateResponse_SHUTDOWN {
					t.Errorf("State: %v, %v", resp, err)
				}
				if resp, err := s.Stats(t.Context(), nil); err != nil ||
					resp.Stats["state"] != "Shutdown" {
					t.Errorf("Stats: %v, %v", resp, err)
				}
				synctest.Wait()
				if len(ends()) != 0 {
					t.Fatal("the member stopped before the caller received the result")
				}
				if resp, err := s.Await(t.Context(), f); err != nil || resp.Error != "" {
					t.Errorf("Await: %v, %v", resp, err)
				}
				if c.forget {
					if _, err := s.Forget(t.Context(), f); err != nil {
						t.Error(err)
					}
				}
				if _, err := s.Shutdown(t.Context(), nil); err != nil {
					t.Error("second Shutdown:", err)
				}
				time.Sleep(time.Minute)
				synctest.Wait()
				if got := ends(); !slices.Equal(got, []time.Duration{c.want}) {
					t.Errorf("stopped after %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestLeaderHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		m.follow(0)
		s, health := startService(t, m, nil)
		check := func(when string, want healthpb.HealthCheckResponse_ServingStatus) {
			t.Helper()
			synctest.Wait()
			if got := health[raftadminpb.LeaderHealth]; got != want {
				t.Errorf("%s: %s", when, got)
			}
		}
		check("without a leader", healthpb.HealthCheckResponse_NOT_SERVING)
		change := func(leader group.MemberID) {
			m.mu.Lock()
			defer m.mu.Unlock()
			close(m.changed)
			m.leader, m.changed = leader, make(chan struct{})
		}
		change(0xa)
		check("this member is the leader", healthpb.HealthCheckResponse_SERVING)
		change(0xb)
		check("another member is the leader", healthpb.HealthCheckResponse_NOT_SERVING)
		change(0xa)
		check("this member is the leader again", healthpb.HealthCheckResponse_SERVING)
		close(m.done)
		check("the member has stopped", healthpb.HealthCheckResponse_NOT_SERVING)
		s.Close()
		s.Close()
	})
}
