package member_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// dryRunOf returns the request for a put of a/k, or for its deletion if valueBytes is 0.
func dryRunOf(valueBytes, earlierBytes int64) *keyspb.DryRunRequest {
	key := []byte("a/k")
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}
	if valueBytes == 0 {
		op.Request = &pb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &pb.DeleteRangeRequest{Key: key},
		}
	}
	return &keyspb.DryRunRequest{
		Txn:    &pb.TxnRequest{Success: []*pb.RequestOp{op}},
		Sizes:  []*keyspb.WriteSize{{ValueBytes: valueBytes}},
		Growth: &keyspb.Growth{SizeBytes: earlierBytes},
	}
}

func expectShortage(t *testing.T, m *membertest.Member, req *keyspb.DryRunRequest, want string) {
	t.Helper()
	resp, err := m.Keys.DryRun(t.Context(), req)
	if got := resp.GetShortage(); err != nil || !strings.Contains(got, want) ||
		(got == "") != (want == "") {
		t.Errorf("%v: got %q, %v; want %q", req, got, err, want)
	}
}

func TestDryRunPredictsAlarmsAndRequestLimits(t *testing.T) {
	m := membertest.OpenReady(t, membertest.SoleConfig(vfs.NewMem()))
	expectError := func(req *keyspb.DryRunRequest, want error) {
		t.Helper()
		if _, err := m.Keys.DryRun(t.Context(), req); !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", req, err, want)
		}
	}
	raise := func(kind pb.AlarmType) {
		membertest.MustSucceed(t)(m.Maintenance.Alarm(t.Context(),
			&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: kind, MemberID: 7}))
	}
	limit := int64(m.Local.MaxRequestBytes())
	expectShortage(t, m, dryRunOf(limit-100, 0), "")
	expectError(dryRunOf(limit-1, 0), request.ErrRequestTooLarge)
	expectError(dryRunOf(1<<60, 0), request.ErrRequestTooLarge)
	expectError(dryRunOf(-1, 0), request.ErrInvalidDryRun)
	expectError(&keyspb.DryRunRequest{}, request.ErrInvalidDryRun)
	raise(pb.AlarmType_NOSPACE)
	expectShortage(t, m, dryRunOf(1, 0), "NOSPACE")
	expectShortage(t, m, dryRunOf(0, 0), "")
	raise(pb.AlarmType_CORRUPT)
	expectError(dryRunOf(0, 0), store.ErrCorrupt)
}

func TestDryRunPredictsAFullDisk(t *testing.T) {
	const diskBytes = 12 << 20
	c := membertest.NewSmallCluster(membertest.NewCluster(t), func(*member.Config) {}, diskBytes)
	m := c.Members[0]
	expectShortage(t, m, dryRunOf(1, diskBytes/4), "")
	expectShortage(t, m, dryRunOf(1, diskBytes), "disk space")
	c.Disks[0].Fill(t, diskBytes/8)
	c.AwaitRejection(m)
	expectShortage(t, m, dryRunOf(1, 0), "disk space")
	expectShortage(t, m, dryRunOf(0, 0), "")
}

func TestDryRunPredictsTheShareOfHistory(t *testing.T) {
	cfg := membertest.SoleConfig(vfs.NewMem())
	cfg.Tuning.QuotaBytes = 200_000
	m := membertest.OpenReady(t, cfg)
	membertest.MustSucceed(t)(m.Keys.QuotaSet(t.Context(),
		&keyspb.QuotaSetRequest{Prefix: []byte("a/"), MaxKeys: 9}))
	for range 13 {
		m.MustPut(t, "a/k", strings.Repeat("v", 10_000))
	}
	expectShortage(t, m, dryRunOf(1, 10_000), "")
	expectShortage(t, m, dryRunOf(1, 35_000), "old revisions")
	expectShortage(t, m, dryRunOf(1, 60_000), "the storage quota is 195.3 KiB")
}
