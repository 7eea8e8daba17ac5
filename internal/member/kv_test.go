package member_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
)

func opRange(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func opPut(key string) *pb.RequestOp {
	return &pb.RequestOp{
		Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}},
	}
}

func opTxn(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

// header formats a response header for comparison.
func header(h *pb.ResponseHeader) string {
	return fmt.Sprintf("cluster %x member %x term %d revision %d", h.GetClusterId(),
		h.GetMemberId(), h.GetRaftTerm(), h.GetRevision())
}

func TestResponsesHaveFullHeaders(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	ctx := t.Context()
	s.MustPut(t, "k", "1")
	for _, c := range []struct {
		name     string
		revision int
		call     func() (interface{ GetHeader() *pb.ResponseHeader }, error)
	}{
		{"put", 3, func() (interface{ GetHeader() *pb.ResponseHeader }, error) {
			return s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("2")})
		}},
		{"range", 3, func() (interface{ GetHeader() *pb.ResponseHeader }, error) {
			return s.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
		}},
		{"txn that writes", 4, func() (interface{ GetHeader() *pb.ResponseHeader }, error) {
			return s.Keys.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{opPut("t")}})
		}},
		{"txn that reads", 4, func() (interface{ GetHeader() *pb.ResponseHeader }, error) {
			return s.Keys.Txn(ctx, &pb.TxnRequest{
				Success: []*pb.RequestOp{opRange(&pb.RangeRequest{Key: []byte("k")})},
			})
		}},
		{"delete", 5, func() (interface{ GetHeader() *pb.ResponseHeader }, error) {
			return s.Keys.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("k")})
		}},
		{"compact", 5, func() (interface{ GetHeader() *pb.ResponseHeader }, error) {
			return s.Keys.Compact(ctx, &pb.CompactionRequest{Revision: 4, Physical: true})
		}},
		{"members", 0, func() (interface{ GetHeader() *pb.ResponseHeader }, error) {
			return s.Cluster.MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
		}},
		{
			"status", 5,
			func() (interface{ GetHeader() *pb.ResponseHeader }, error) {
				return s.Monitor.Status(ctx, nil)
			},
		},
	} {
		resp, err := c.call()
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if got, want := header(resp.GetHeader()),
			fmt.Sprintf("cluster c member a term 3 revision %d", c.revision); got != want {
			t.Errorf("%s: header is %s, want %s", c.name, got, want)
		}
	}
}

func TestRangeStreamEndsWithAFullHeader(t *testing.T) {
	s, m := membertest.OpenFake(t)
	s.MustPut(t, "k", "v")
	var last *pb.RangeResponse
	keys := 0
	err := s.Keys.RangeStream(t.Context(), &pb.RangeRequest{Key: []byte("k")},
		func(r *pb.RangeStreamResponse) error {
			last = r.GetRangeResponse()
			keys += len(last.GetKvs())
			return nil
		})
	if err != nil || keys != 1 ||
		header(last.GetHeader()) != "cluster c member a term 3 revision 2" {
		t.Errorf("%d keys, header %s, %v", keys, header(last.GetHeader()), err)
	}
	if m.Reads != 1 {
		t.Errorf("%d barriers, want 1", m.Reads)
	}
	if err := s.Keys.RangeStream(t.Context(), &pb.RangeRequest{}, nil); !errors.Is(err,
		store.ErrEmptyKey) {
		t.Errorf("no key: %v", err)
	}
}

func TestSlowReaderOfAStreamAddsNoLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := membertest.OpenFake(t)
		s.MustPut(t, "k", "v")
		ctx := auth.WithCaller(t.Context(), auth.Caller{Client: auth.Client{API: auth.GRPC}})
		began := time.Now()
		err := s.Keys.RangeStream(ctx, &pb.RangeRequest{Key: []byte("k")},
			func(*pb.RangeStreamResponse) error {
				time.Sleep(time.Second)
				return nil
			})
		if err != nil {
			t.Fatal(err)
		}
		now := time.Now()
		all := s.Monitor.Traffic.Timings(now, began.Add(-traffic.Interval), now)
		if len(all) != 1 {
			t.Fatalf("%d intervals have traffic, want 1", len(all))
		}
		got := all[0].Kinds[traffic.Read]
		if got.Total != 0 || got.Reading != 0 {
			t.Errorf("the client's own time counts as latency: %+v", got)
		}
	})
}

// TestWhatIsProposedAndWhatIsRead checks which requests need a proposal, a read barrier or neither.
func TestWhatIsProposedAndWhatIsRead(t *testing.T) {
	serializable := &pb.RangeRequest{Key: []byte("k"), Serializable: true}
	linearizable := &pb.RangeRequest{Key: []byte("k")}
	compare := &pb.Compare{Key: []byte("k"), TargetUnion: &pb.Compare_Version{}}
	for _, c := range []struct {
		name            string
		proposed, reads int
		call            func(*membertest.Member) error
	}{
		{
			"put", 1, 0,
			func(s *membertest.Member) error {
				_, err := s.Keys.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
				return err
			},
		},
		{
			"range", 0, 1,
			func(s *membertest.Member) error {
				_, err := s.Keys.Range(t.Context(), linearizable)
				return err
			},
		},
		{
			"serializable range", 0, 0,
			func(s *membertest.Member) error {
				_, err := s.Keys.Range(t.Context(), serializable)
				return err
			},
		},
		{"txn that writes", 1, 0, func(s *membertest.Member) error {
			_, err := s.Keys.Txn(t.Context(), &pb.TxnRequest{Failure: []*pb.RequestOp{opPut("k")}})
			return err
		}},
		{"txn that writes inside", 1, 0, func(s *membertest.Member) error {
			_, err := s.Keys.Txn(t.Context(), &pb.TxnRequest{
				Success: []*pb.RequestOp{
					opTxn(&pb.TxnRequest{Success: []*pb.RequestOp{opPut("k")}}),
				},
			})
			return err
		}},
		{"txn that reads", 0, 1, func(s *membertest.Member) error {
			_, err := s.Keys.Txn(t.Context(), &pb.TxnRequest{
				Success: []*pb.RequestOp{opRange(serializable), opRange(linearizable)},
			})
			return err
		}},
		{"serializable txn", 0, 0, func(s *membertest.Member) error {
			_, err := s.Keys.Txn(t.Context(), &pb.TxnRequest{
				Success: []*pb.RequestOp{opRange(serializable)},
			})
			return err
		}},
		{"serializable txn with a compare", 0, 1, func(s *membertest.Member) error {
			_, err := s.Keys.Txn(t.Context(), &pb.TxnRequest{
				Compare: []*pb.Compare{compare}, Success: []*pb.RequestOp{opRange(serializable)},
			})
			return err
		}},
		{"members", 0, 1, func(s *membertest.Member) error {
			_, err := s.Cluster.MemberList(t.Context(), &pb.MemberListRequest{Linearizable: true})
			return err
		}},
		{
			"serializable members", 0, 0,
			func(s *membertest.Member) error {
				_, err := s.Cluster.MemberList(t.Context(), &pb.MemberListRequest{})
				return err
			},
		},
		{"status", 0, 0, func(s *membertest.Member) error {
			_, err := s.Monitor.Status(t.Context(),
				nil)
			return err
		}},
		{"healthy", 0, 1,
			func(s *membertest.Member) error { return s.Local.Healthy(t.Context(), false) }},
		{"serializable health", 0, 0, func(s *membertest.Member) error {
			return s.Local.Healthy(t.Context(),
				true)
		}},
	} {
		s, m := membertest.OpenFake(t)
		if err := c.call(s); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		if m.Proposed != c.proposed || m.Reads != c.reads {
			t.Errorf("%s: %d proposals and %d barriers, want %d and %d", c.name, m.Proposed,
				m.Reads, c.proposed, c.reads)
		}
	}
}

// TestStaleReadsCatchUpToTheirRevision checks that a stale read reports a future revision only
// after a read barrier, and needs none for a revision that the member has.
func TestStaleReadsCatchUpToTheirRevision(t *testing.T) {
	ctx := t.Context()
	at := func(revision int64) *pb.RangeRequest {
		return &pb.RangeRequest{Key: []byte("k"), Serializable: true, Revision: revision}
	}
	for name, read := range map[string]func(*membertest.Member, int64) error{
		"range": func(s *membertest.Member, revision int64) error {
			_, err := s.Keys.Range(ctx, at(revision))
			return err
		},
		"txn": func(s *membertest.Member, revision int64) error {
			ops := []*pb.RequestOp{opRange(at(revision)), opRange(at(0))}
			_, err := s.Keys.Txn(ctx, &pb.TxnRequest{Success: ops})
			return err
		},
		"stream": func(s *membertest.Member, revision int64) error {
			discard := func(*pb.RangeStreamResponse) error { return nil }
			return s.Keys.RangeStream(ctx, at(revision), discard)
		},
		"children": func(s *membertest.Member, revision int64) error {
			list := mvcc.ListRequest{Delimiter: "/", Limit: 1, Revision: revision}
			_, err := s.Keys.Children(ctx, list, true)
			return err
		},
		"past": func(s *membertest.Member, revision int64) error {
			req := &keyspb.PastRangeRequest{
				Range: at(0), At: &keyspb.Moment{Revision: revision},
			}
			return s.Keys.PastRange(ctx, req, func(*keyspb.PastRangeResponse) error { return nil })
		},
		"hash": func(s *membertest.Member, revision int64) error {
			_, err := s.Maintenance.HashKV(ctx, &pb.HashKVRequest{Revision: revision})
			return err
		},
	} {
		s, m := membertest.OpenFake(t)
		if err := read(s, 1); err != nil || m.Reads != 0 {
			t.Errorf("%s at an applied revision: %v after %d barriers", name, err, m.Reads)
		}
		if err := read(s, 2); !errors.Is(err, store.ErrFutureRev) || m.Reads != 1 {
			t.Errorf("%s at a future revision: %v after %d barriers", name, err, m.Reads)
		}
	}
}

func TestInvalidRequestsAreNotProposed(t *testing.T) {
	many := make([]*pb.RequestOp, member.DefaultMaxTxnOps)
	for i := range many {
		many[i] = opPut(fmt.Sprint(i))
	}
	value := func(n int) *pb.PutRequest {
		return &pb.PutRequest{Key: []byte("k"), Value: make([]byte, n)}
	}
	put := func(r *pb.PutRequest) func(*membertest.Member) error {
		return func(s *membertest.Member) error { _, err := s.Keys.Put(t.Context(), r); return err }
	}
	txn := func(r *pb.TxnRequest) func(*membertest.Member) error {
		return func(s *membertest.Member) error { _, err := s.Keys.Txn(t.Context(), r); return err }
	}
	for _, c := range []struct {
		name string
		want error
		call func(*membertest.Member) error
	}{
		{"no key", store.ErrEmptyKey, put(&pb.PutRequest{})},
		{"value as large as allowed", nil, put(value(member.DefaultMaxRequestBytes - 100))},
		{"value too large", request.ErrRequestTooLarge, put(value(member.DefaultMaxRequestBytes))},
		{"as many operations as allowed", nil, txn(&pb.TxnRequest{Success: many})},
		{
			"one operation too many", request.ErrTooManyOps,
			txn(&pb.TxnRequest{Success: append(many[:len(many):len(many)], opPut("x"))}),
		},
		{
			"one failure operation too many", request.ErrTooManyOps,
			txn(&pb.TxnRequest{Failure: append(many[:len(many):len(many)], opPut("x"))}),
		},
		{
			"one compare too many", request.ErrTooManyOps,
			txn(&pb.TxnRequest{Compare: make([]*pb.Compare, len(many)+1)}),
		},
		{
			"nested operations at the limit", nil,
			txn(&pb.TxnRequest{Success: []*pb.RequestOp{opTxn(&pb.TxnRequest{Success: many[1:]})}}),
		},
		{
			"nested operations over the limit", request.ErrTooManyOps,
			txn(&pb.TxnRequest{Success: []*pb.RequestOp{opTxn(&pb.TxnRequest{Success: many})}}),
		},
		{
			"a key twice", store.ErrDuplicateKey,
			txn(&pb.TxnRequest{Success: []*pb.RequestOp{opPut("k"), opPut("k")}}),
		},
		{"sort", store.ErrInvalidSortOption, func(s *membertest.Member) error {
			_, err := s.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), SortTarget: 9})
			return err
		}},
		{"sort in a txn that reads", store.ErrInvalidSortOption, txn(&pb.TxnRequest{
			Success: []*pb.RequestOp{opRange(&pb.RangeRequest{Key: []byte("k"), SortOrder: 9})},
		})},
	} {
		s, m := membertest.OpenFake(t)
		err := c.call(s)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
		if c.want != nil && m.Proposed+m.Reads != 0 {
			t.Errorf("%s: a rejected request was proposed or read", c.name)
		}
	}
}

func TestStoreErrorsReachTheCaller(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	_, err := s.Keys.Put(t.Context(), &pb.PutRequest{Key: []byte("none"), IgnoreValue: true})
	if !errors.Is(err, store.ErrKeyNotFound) {
		t.Errorf("put: %v", err)
	}
	if _, err := s.Keys.Compact(t.Context(), &pb.CompactionRequest{Revision: 99}); !errors.Is(err,
		store.ErrFutureRev) {
		t.Errorf("compact: %v", err)
	}
	if _, err := s.Keys.Range(t.Context(), &pb.RangeRequest{
		Key: []byte("k"), Revision: 99,
	}); !errors.Is(err, store.ErrFutureRev) {
		t.Errorf("range: %v", err)
	}
}

func TestErrorsOfTheReplicaReachTheCaller(t *testing.T) {
	for _, refuse := range []error{
		replica.ErrNoLeader, replica.ErrUnknown, replica.ErrOverloaded, replica.ErrStopped,
	} {
		s, m := membertest.OpenFake(t)
		m.Refuse = refuse
		for name, call := range map[string]func() error{
			"put": func() error {
				_, err := s.Keys.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
				return err
			},
			"range": func() error {
				_, err := s.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
				return err
			},
			"healthy": func() error { return s.Local.Healthy(t.Context(), false) },
		} {
			if err := call(); !errors.Is(err, refuse) {
				t.Errorf("%s: %v, want %v", name, err, refuse)
			}
		}
		if _, err := s.Keys.Range(t.Context(), &pb.RangeRequest{
			Key: []byte("k"), Serializable: true,
		}); err != nil {
			t.Errorf("serializable range during %v: %v", refuse, err)
		}
	}
}

// TestDeadlines checks that a request times out slightly before the client's deadline, and that
// deadlines beyond the request timeout are left to the replica.
func TestDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := membertest.OpenFake(t)
		m.Silent = true
		for _, c := range []struct{ given, want time.Duration }{
			{time.Second, 900 * time.Millisecond},
			{100 * time.Millisecond, 90 * time.Millisecond},
			{5 * time.Second, 4900 * time.Millisecond},
			{time.Hour, time.Hour},
		} {
			for name, call := range map[string]func(context.Context) error{
				"put": func(ctx context.Context) error {
					_, err := s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("k")})
					return err
				},
				"range": func(ctx context.Context) error {
					_, err := s.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
					return err
				},
			} {
				ctx, cancel := context.WithTimeout(t.Context(), c.given)
				began := time.Now()
				err := call(ctx)
				if took := time.Since(began); err == nil || took != c.want {
					t.Errorf("%s with %v left: %v after %v, want %v", name, c.given, err, took,
						c.want)
				}
				cancel()
			}
		}
	})
}

func TestTimeoutHasItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := membertest.OpenFake(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		inner, cancelInner := s.Local.Bounded(ctx)
		defer cancelInner()
		<-inner.Done()
		if err := context.Cause(inner); !errors.Is(err, local.ErrTimeout) || ctx.Err() != nil {
			t.Errorf("cause %v, client context error %v", err, ctx.Err())
		}
	})
}

func TestRequestTimeoutMatchesEtcd(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	if got := s.Local.RequestTimeout(); got != 7*time.Second {
		t.Errorf("%v, want 5s and twice the election timeout of 1s", got)
	}
}

func TestStatus(t *testing.T) {
	s, m := membertest.OpenFake(t)
	s.Monitor.Version = "1.2.3"
	s.MustPut(t, "k", "v")
	st, err := s.Monitor.Status(t.Context(), nil)
	if err != nil || st.Leader != uint64(membertest.FakeID) || st.RaftIndex != 2 ||
		st.RaftAppliedIndex != 2 || st.RaftTerm != 3 || len(st.Errors) != 0 ||
		st.Version != local.APIVersion || st.DbSizeInUse == 0 || st.IsLearner {
		t.Errorf("%v, %v", st, err)
	}
	if got := memberspb.VersionOf(st); got != "1.2.3" {
		t.Errorf("Kvorum version is %q", got)
	}
	m.Leader, m.Role = 0, replica.Learner
	if st, _ = s.Monitor.Status(t.Context(), nil); strings.Join(st.Errors,
		";") != "etcdserver: no leader" || !st.IsLearner || s.Local.HasLeader() {
		t.Errorf("without a leader: %v", st)
	}
}

func TestMembersAndLeader(t *testing.T) {
	s, m := membertest.OpenFake(t)
	resp, err := s.Cluster.MemberList(t.Context(), &pb.MemberListRequest{})
	if err != nil || len(resp.Members) != 2 || resp.Members[0].ID != 0xa ||
		resp.Members[0].Name != "a" ||
		strings.Join(resp.Members[0].PeerURLs, ",") != "http://h:1" ||
		strings.Join(resp.Members[0].ClientURLs, ",") != "http://h:11" {
		t.Errorf("%v, %v", resp, err)
	}
	if leader, ok := s.Local.Leader(); !ok || leader.Name != "a" {
		t.Errorf("leader %v, %v", leader, ok)
	}
	m.Leader = 0
	if leader, ok := s.Local.Leader(); ok {
		t.Errorf("leader %v without a leader", leader)
	}
}

func TestHandOver(t *testing.T) {
	s, m := membertest.OpenFake(t)
	m.Role = replica.Follower
	if err := s.Cluster.HandOver(t.Context()); err != nil || len(m.Transferred) != 0 {
		t.Errorf("a follower transferred leadership to %v, %v", m.Transferred, err)
	}
	m.Role = replica.Leader
	if err := s.Cluster.HandOver(t.Context()); err != nil || len(m.Transferred) != 1 ||
		m.Transferred[0] != 0 {
		t.Errorf("the leader transferred leadership to %v, %v", m.Transferred, err)
	}
}

func TestStoppedMemberIsNotHealthy(t *testing.T) {
	s, m := membertest.OpenFake(t)
	close(m.Stopped)
	if err := s.Local.Healthy(t.Context(), true); !errors.Is(err, replica.ErrStopped) {
		t.Errorf("%v", err)
	}
}
