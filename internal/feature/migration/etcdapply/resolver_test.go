package etcdapply

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
)

// testState has authentication enabled, and a user "app" who may write, but not read, the keys
// from "a" up to "c". Lease 1 holds the key "z".
type testState struct {
	table  *auth.State
	alarms []*pb.AlarmMember
}

func newTestState(t *testing.T, alarms ...pb.AlarmType) *testState {
	t.Helper()
	table, err := auth.Load(auth.Table{
		Enabled: true, Revision: 5,
		Users: []*authpb.User{
			{Name: []byte("root"), Roles: []string{"root"}},
			{Name: []byte("app"), Roles: []string{"app"}},
		},
		Roles: []*authpb.Role{{Name: []byte("app"), KeyPermission: []*authpb.Permission{
			{PermType: authpb.Permission_WRITE, Key: []byte("a"), RangeEnd: []byte("c")},
		}}},
	}.Records)
	if err != nil {
		t.Fatal(err)
	}
	s := &testState{table: table}
	for _, kind := range alarms {
		s.alarms = append(s.alarms, &pb.AlarmMember{Alarm: kind})
	}
	return s
}

func (s *testState) Auth() *auth.State { return s.table }
func (s *testState) Compacted() bool   { return false }

func (s *testState) AttachedKeys(lease int64) []string {
	return map[int64][]string{1: {"z"}}[lease]
}

func (s *testState) Alarms(kind pb.AlarmType) []*pb.AlarmMember {
	return slices.DeleteFunc(slices.Clone(s.alarms), func(a *pb.AlarmMember) bool {
		return a.Alarm != kind
	})
}

func put(key string, lease int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: []byte(key), Lease: lease},
	}}
}

func remove(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)},
	}}
}

func nested(op *pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn("", op).Txn}}
}

func txn(user string, ops ...*pb.RequestOp) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{
		Header: &pb.RequestHeader{Username: user, AuthRevision: 5},
		Txn:    &pb.TxnRequest{Success: ops},
	}
}

func resolve(t *testing.T, s State, opts Options, reqs ...*pb.InternalRaftRequest) (d Decision) {
	t.Helper()
	r, err := NewResolver(s, opts)
	for i := 0; i < len(reqs) && err == nil; i++ {
		d, err = r.Resolve(reqs[i])
	}
	if err == nil && d.Command != nil {
		_, err = command.NewReader().Read(d.Command)
	}
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestRulesOfEachRelease(t *testing.T) {
	versions := []string{"3.5.21", "3.5.30", "3.5.37", "3.6.5", "3.6.9", "3.6.18", "3.7.0", "3.7.3"}
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{
		RequestRange: &pb.RangeRequest{Key: []byte("a")},
	}}
	stale := txn("app", put("a", 0))
	stale.Header.AuthRevision--
	type requests = []*pb.InternalRaftRequest
	noSpace := []pb.AlarmType{pb.AlarmType_NOSPACE}
	raise := &pb.InternalRaftRequest{
		Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE},
	}
	for name, c := range map[string]struct {
		requests requests
		alarms   []pb.AlarmType
		applied  string // whether each of versions applies the last request
	}{
		"anonymous compaction": {
			requests{{Compaction: &pb.CompactionRequest{Revision: 1}}}, nil, "yyyyyyyy",
		},
		"anonymous lease without a TTL": {
			requests{{LeaseGrant: &pb.LeaseGrantRequest{ID: 2}}}, nil, "yyyyyyyy",
		},
		"anonymous alarm": {requests{raise}, nil, "yyyyyyyy"},
		"anonymous user change": {
			requests{{AuthUserDelete: &pb.AuthUserDeleteRequest{Name: "app"}}}, nil, "nnnnnnnn",
		},
		"delete and put": {
			requests{txn("root", remove("z", "\x00"), put("z", 0))}, nil, "yyyyyyyy",
		},
		"empty range":   {requests{txn("app", remove("b", "0"), put("a", 0))}, nil, "yyyyyyyy"},
		"old revision":  {requests{stale}, nil, "nnnnnnnn"},
		"denied put":    {requests{txn("app", put("z", 0))}, nil, "nnnnnnnn"},
		"denied read":   {requests{txn("app", read, put("a", 0))}, nil, "yyyyyynn"},
		"denied nested": {requests{txn("app", nested(put("z", 0)))}, nil, "ynnynnnn"},
		"denied lease":  {requests{txn("app", put("a", 1))}, nil, "ynnyynnn"},
		"put, no space": {requests{txn("app", put("a", 0))}, noSpace, "nnnnnnnn"},
		"nested put, no space": {
			requests{txn("app", nested(put("a", 0)))}, noSpace, "yynyynyn",
		},
		"denied after an alarm": {requests{raise, txn("app", remove("z", ""))}, nil, "yynnnnnn"},
	} {
		s := newTestState(t, c.alarms...)
		seen := map[string]string{} // outcomes by cluster version
		for i, version := range versions {
			d := resolve(t, s, Options{Version: version}, c.requests...)
			if (d.Command != nil) != (c.applied[i] == 'y') || d.Ambiguous != nil {
				t.Errorf("%s in %s: %+v, want %c", name, version, d, c.applied[i])
			}
			seen[version[:3]+".0"] += c.applied[i : i+1]
		}
		for version, outcomes := range seen {
			d := resolve(t, s, Options{ClusterVersion: version}, c.requests...)
			differ := len(slices.Compact([]byte(outcomes))) > 1
			if errors.Is(d.Ambiguous, ErrAmbiguous) != differ {
				t.Errorf("%s in a cluster of version %s: %v", name, version, d.Ambiguous)
			}
		}
	}
}

func TestUnsupportedVersions(t *testing.T) {
	for _, version := range []string{"3.5", "3.8.0", "3.3.1", "3.5.21x", "latest"} {
		if _, err := NewResolver(newTestState(t), Options{Version: version}); err == nil {
			t.Errorf("version %q was accepted", version)
		}
	}
}
