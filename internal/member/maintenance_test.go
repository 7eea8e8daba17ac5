package member_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/maintenance"
	"github.com/kvorum/kvorum/internal/member/members"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// setQuota changes --quota-backend-bytes.
func setQuota(s *membertest.Member, sizeBytes int64) {
	s.Space.Limits = func() space.Limits { return space.Limits{QuotaBytes: sizeBytes} }
}

// putUntilRefused puts 4 KiB values under one key, and returns the number of successful puts and
// the error that stopped them.
func putUntilRefused(t *testing.T, s *membertest.Member) (int, error) {
	t.Helper()
	value := make([]byte, 4096)
	for n := range 1000 {
		if _, err := s.Keys.Put(t.Context(), &pb.PutRequest{
			Key: []byte("k"), Value: value,
		}); err != nil {
			return n, err
		}
	}
	return 1000, nil
}

// TestQuotaMatchesEtcd fills the 53,248-byte quota of etcd's own test. The alarm must stay active
// after space is freed, until it is disarmed.
func TestQuotaMatchesEtcd(t *testing.T) {
	s, m := membertest.OpenFake(t)
	setQuota(s, 53248)
	ctx := t.Context()
	status, err := s.Monitor.Status(ctx, nil)
	if err != nil || status.DbSize != 20<<10 || status.DbSizeInUse != 20<<10 ||
		status.DbSizeQuota != 53248 || len(status.Errors) != 0 {
		t.Fatalf("a new member: %v, %v", status, err)
	}
	n, err := putUntilRefused(t, s)
	if !errors.Is(err, store.ErrNoSpace) || n != 7 {
		t.Fatalf("%d puts, then %v", n, err)
	}
	if got, want := fmt.Sprint(s.Local.ActiveAlarms()), fmt.Sprint([]*pb.AlarmMember{
		{MemberID: uint64(membertest.FakeID), Alarm: pb.AlarmType_NOSPACE},
	}); got != want {
		t.Errorf("alarms %s, want %s", got, want)
	}
	if status, err = s.Monitor.Status(ctx, nil); err != nil ||
		fmt.Sprint(status.Errors) != "[memberID:10 alarm:NOSPACE]" {
		t.Errorf("errors %q, %v", status.Errors, err)
	}
	proposed := m.Proposed
	if _, err := putUntilRefused(t, s); !errors.Is(err, store.ErrNoSpace) ||
		m.Proposed != proposed {
		t.Errorf("%v, and %d proposals: the alarm is raised already", err, m.Proposed-proposed)
	}
	if _, err := s.Keys.Compact(ctx,
		&pb.CompactionRequest{Revision: s.Store.Revision()}); err != nil {
		t.Fatal(err)
	}
	defragmented, err := s.Maintenance.Defragment(ctx, &pb.DefragmentRequest{})
	if defragmented.GetHeader() != nil {
		t.Errorf("the response has the header %v, unlike etcd's", defragmented.Header)
	}
	if err != nil {
		t.Fatal(err)
	}
	if status, err = s.Monitor.Status(ctx, nil); err != nil || status.DbSize != 20<<10+4096+1+64 {
		t.Errorf("after compaction: %v, %v", status, err)
	}
	if n, err := putUntilRefused(t, s); n != 0 || !errors.Is(err, store.ErrNoSpace) ||
		m.Proposed == proposed {
		t.Errorf("with free space and the alarm active: %d puts, %v", n, err)
	}
	resp, err := s.Maintenance.Alarm(ctx, &pb.AlarmRequest{
		Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE,
		MemberID: uint64(membertest.FakeID),
	})
	if err != nil || len(resp.Alarms) != 1 || header(resp.Header) == "" {
		t.Fatalf("disarm: %v, %v", resp, err)
	}
	if n, err := putUntilRefused(t, s); n == 0 || !errors.Is(err, store.ErrNoSpace) {
		t.Errorf("after disarming: %d puts, %v", n, err)
	}
}

func TestQuotaAppliesOnlyToPuts(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	setQuota(s, 1)
	ctx := t.Context()
	if _, err := s.Keys.Txn(ctx, &pb.TxnRequest{
		Success: []*pb.RequestOp{opTxn(&pb.TxnRequest{Failure: []*pb.RequestOp{opPut("k")}})},
	}); !errors.Is(err, store.ErrNoSpace) {
		t.Errorf("a transaction with a put: %v", err)
	}
	if _, err := s.Keys.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("k")}); err != nil {
		t.Errorf("a deletion: %v", err)
	}
	if _, err := s.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("k")}); err != nil {
		t.Errorf("a read: %v", err)
	}
	setQuota(s, -1)
	if _, err := s.Maintenance.Alarm(ctx, &pb.AlarmRequest{
		Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE,
		MemberID: uint64(membertest.FakeID),
	}); err != nil {
		t.Fatal(err)
	}
	s.MustPut(t, "k", "without a quota")
	for set, want := range map[int64]int64{0: 2 << 30, -1: -1, 7: 7} {
		setQuota(s, set)
		if got := s.Space.Quota(); got != want {
			t.Errorf("quota %d is reported as %d, want %d", set, got, want)
		}
	}
}

// TestAlarmsAreListedByKind checks filtering by alarm type. NONE lists all alarms.
func TestAlarmsAreListedByKind(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	for _, a := range []*pb.AlarmRequest{
		{Alarm: pb.AlarmType_CORRUPT, MemberID: 7}, {Alarm: pb.AlarmType_NOSPACE, MemberID: 9},
		{Alarm: pb.AlarmType_NOSPACE, MemberID: 8},
	} {
		a.Action = pb.AlarmRequest_ACTIVATE
		if _, err := s.Maintenance.Alarm(t.Context(), a); err != nil {
			t.Fatal(err)
		}
	}
	for kind, want := range map[pb.AlarmType]string{
		0: "8 NOSPACE, 9 NOSPACE, 7 CORRUPT, ", 1: "8 NOSPACE, 9 NOSPACE, ", 2: "7 CORRUPT, ",
		3: "",
	} {
		resp, err := s.Maintenance.Alarm(t.Context(), &pb.AlarmRequest{Alarm: kind})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, a := range resp.Alarms {
			got += fmt.Sprintf("%d %s, ", a.MemberID, a.Alarm)
		}
		if got != want {
			t.Errorf("of kind %d: %s, want %s", kind, got, want)
		}
	}
}

// TestCorruptMemberDoesNotServe checks that a CORRUPT alarm blocks all writes, and blocks reads
// only on the affected member.
func TestCorruptMemberDoesNotServe(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	ctx := t.Context()
	s.MustPut(t, "k", "v")
	read := func() []error {
		_, err1 := s.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
		err2 := s.Keys.RangeStream(ctx, &pb.RangeRequest{Key: []byte("k")},
			func(*pb.RangeStreamResponse) error { return nil })
		_, err3 := s.Keys.Txn(ctx, &pb.TxnRequest{
			Success: []*pb.RequestOp{opRange(&pb.RangeRequest{Key: []byte("k")})},
		})
		stream := s.Watches.NewWatch(ctx)
		defer stream.Close()
		stream.Create(watch.Spec{Key: []byte("k")})
		return []error{err1, err2, err3, stream.Next().Reason}
	}
	write := func() []error {
		_, err1 := s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("k")})
		_, err2 := s.Keys.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("k")})
		_, err3 := s.Keys.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{opPut("k")}})
		_, err4 := s.Keys.Compact(ctx, &pb.CompactionRequest{Revision: 2})
		return []error{err1, err2, err3, err4}
	}
	for _, c := range []struct {
		member      group.MemberID
		read, write error
	}{
		{0xb, nil, store.ErrCorrupt}, {membertest.FakeID, store.ErrCorrupt, store.ErrCorrupt},
		{0, store.ErrCorrupt, store.ErrCorrupt},
	} {
		alarm := &pb.AlarmRequest{
			Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT,
			MemberID: uint64(c.member),
		}
		if _, err := s.Maintenance.Alarm(ctx, alarm); err != nil {
			t.Fatal(err)
		}
		for i, err := range read() {
			if !errors.Is(err, c.read) {
				t.Errorf("alarm about %s: read %d: %v, want %v", c.member, i, err, c.read)
			}
		}
		for i, err := range write() {
			if !errors.Is(err, c.write) {
				t.Errorf("alarm about %s: write %d: %v, want %v", c.member, i, err, c.write)
			}
		}
		alarm.Action = pb.AlarmRequest_DEACTIVATE
		if _, err := s.Maintenance.Alarm(ctx, alarm); err != nil {
			t.Fatal(err)
		}
	}
	for i, err := range append(read(), write()...) {
		if err != nil {
			t.Errorf("after disarming: %d: %v", i, err)
		}
	}
}

func TestMoveLeader(t *testing.T) {
	s, m := membertest.OpenFake(t)
	ctx := t.Context()
	for target, want := range map[uint64]error{
		0xdead: members.ErrBadTransferee, 0: members.ErrBadTransferee,
		uint64(membertest.FakeID): nil,
	} {
		if _, err := s.Cluster.MoveLeader(ctx,
			&pb.MoveLeaderRequest{TargetID: target}); !errors.Is(err,
			want) || len(m.Transferred) != 0 {
			t.Errorf("to %x: %v, transferred %v", target, err, m.Transferred)
		}
	}
	if _, err := s.Cluster.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: 0xb}); err != nil ||
		len(m.Transferred) != 1 {
		t.Errorf("to a voter: %v, transferred %v", err, m.Transferred)
	}
	m.Role = replica.Follower
	if _, err := s.Cluster.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: 0xdead}); !errors.Is(err,
		members.ErrNotLeader) {
		t.Errorf("at a follower: %v", err)
	}
}

// slowTransfer is a member whose leadership transfer never completes.
type slowTransfer struct{ *membertest.Engine }

func (m slowTransfer) TransferLeadership(ctx context.Context, _ group.MemberID) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

func TestMoveLeaderTimeout(t *testing.T) {
	s, m := membertest.OpenFake(t)
	s.Local.Engine = slowTransfer{m}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Cluster.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: 0xb}); !errors.Is(err,
		members.ErrTransferTimeout) {
		t.Errorf("%v", err)
	}
}

func TestDowngrade(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	for i, c := range []struct {
		action  pb.DowngradeRequest_DowngradeAction
		version string
		want    error
		enabled bool
	}{
		{pb.DowngradeRequest_CANCEL, "", nil, false},
		{pb.DowngradeRequest_VALIDATE, "", maintenance.ErrDowngradeFormat, false},
		{pb.DowngradeRequest_VALIDATE, "three", maintenance.ErrDowngradeFormat, false},
		{pb.DowngradeRequest_VALIDATE, "3.6.x", maintenance.ErrDowngradeFormat, false},
		{pb.DowngradeRequest_VALIDATE, "3.6.0.1", maintenance.ErrDowngradeFormat, false},
		{pb.DowngradeRequest_VALIDATE, "3.5", maintenance.ErrDowngradeTarget, false},
		{pb.DowngradeRequest_VALIDATE, "3.7.0", maintenance.ErrDowngradeTarget, false},
		{pb.DowngradeRequest_VALIDATE, "3.6", nil, false},
		{pb.DowngradeRequest_VALIDATE, "3.6.9-rc.1+x", nil, false},
		{pb.DowngradeRequest_ENABLE, "3.5.0", maintenance.ErrDowngradeTarget, false},
		{pb.DowngradeRequest_ENABLE, "3.6.0", nil, true},
		{pb.DowngradeRequest_ENABLE, "3.6.0", maintenance.ErrDowngradeInProcess, true},
		{pb.DowngradeRequest_VALIDATE, "3.6.0", maintenance.ErrDowngradeInProcess, true},
		{pb.DowngradeRequest_CANCEL, "", nil, false},
		{7, "", maintenance.ErrUnknownMethod, false},
	} {
		resp, err := s.Maintenance.Downgrade(t.Context(), &pb.DowngradeRequest{
			Action: c.action, Version: c.version,
		})
		if !errors.Is(err, c.want) || err == nil && resp.Version != "3.7" {
			t.Errorf("%d: %v %q: %v, %v, want %v", i, c.action, c.version, resp, err, c.want)
		}
		status, err := s.Monitor.Status(t.Context(), nil)
		if err != nil || status.DowngradeInfo.Enabled != c.enabled ||
			(status.DowngradeInfo.TargetVersion == "3.6.0") != c.enabled {
			t.Errorf("%d: status is %v, %v", i, status.DowngradeInfo, err)
		}
	}
}

func TestHashes(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	ctx := t.Context()
	// The JSON gateway omits zero fields, so a hash must not be 0.
	if empty, err := s.Maintenance.Hash(ctx, &pb.HashRequest{}); err != nil || empty.Hash == 0 {
		t.Errorf("hash of an empty store: %v, %v", empty, err)
	}
	if empty, err := s.Maintenance.HashKV(ctx, &pb.HashKVRequest{}); err != nil || empty.Hash == 0 {
		t.Errorf("hashKV of an empty store: %v, %v", empty, err)
	}
	s.MustPut(t, "k", "1")
	hash, err := s.Maintenance.Hash(ctx, &pb.HashRequest{})
	if err != nil || hash.Hash == 0 ||
		header(hash.Header) != "cluster c member a term 3 revision 2" {
		t.Errorf("hash: %v, %v", hash, err)
	}
	first, err := s.Maintenance.HashKV(ctx, &pb.HashKVRequest{})
	if err != nil || first.HashRevision != 2 || first.CompactRevision != -1 ||
		header(first.Header) != "cluster c member a term 3 revision 2" {
		t.Errorf("hashKV: %v, %v", first, err)
	}
	s.MustPut(t, "k", "2")
	again, err := s.Maintenance.HashKV(ctx, &pb.HashKVRequest{Revision: 2})
	if err != nil || again.Hash != first.Hash || again.HashRevision != 2 ||
		again.Header.Revision != 3 {
		t.Errorf("hashKV at 2: %v, %v", again, err)
	}
	if other, err := s.Maintenance.Hash(ctx, &pb.HashRequest{}); err != nil ||
		other.Hash == hash.Hash {
		t.Errorf("hash after a put: %v, %v", other, err)
	}
	if _, err := s.Maintenance.HashKV(ctx, &pb.HashKVRequest{Revision: 4}); !errors.Is(err,
		store.ErrFutureRev) {
		t.Errorf("hashKV of a future revision: %v", err)
	}
	newest, err := s.Maintenance.HashKV(ctx, &pb.HashKVRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Keys.Compact(ctx, &pb.CompactionRequest{Revision: 3}); err != nil {
		t.Fatal(err)
	}
	after, err := s.Maintenance.HashKV(ctx, &pb.HashKVRequest{Revision: 3})
	if err != nil || after.Hash != newest.Hash || after.CompactRevision != 3 {
		t.Errorf("hashKV after a compaction: %v, %v, want %v", after, err, newest)
	}
}

func TestPhysicalCompactionWaitsForTheRemoval(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	for range 2000 {
		s.MustPut(t, "password", "secret")
	}
	revision := s.MustPut(t, "password", "").Header.Revision
	req := &pb.CompactionRequest{Revision: revision, Physical: true}
	if _, err := s.Keys.Compact(t.Context(), req); err != nil || s.Store.Pruning() {
		t.Errorf("returned %v; still removing revisions: %v", err, s.Store.Pruning())
	}
}
