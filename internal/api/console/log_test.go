package console

import (
	"context"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/leases"
	"github.com/kvorum/kvorum/replica/group"
)

type fakeLog struct {
	MaintenanceService
	LeaseService
	entries []*raftpb.Entry
	limit   int
	leases  []lease.ID
}

func (l *fakeLog) LastEntries(_ context.Context, limit, _ int) ([]*raftpb.Entry, error) {
	l.limit = limit
	return l.entries, nil
}

// Refused reports two rejected requests for entry 3, and an unknown outcome for entry 5.
func (l *fakeLog) Refused(index group.Index) (store.Rejections, bool) {
	if index != 3 {
		return store.Rejections{}, index < 5
	}
	return store.Rejections{Index: index, Count: 2, First: []store.Rejection{
		{Command: 1, Err: store.ErrCompareFailed},
		{Command: maxRequests, Err: store.ErrLeaseNotFound},
	}}, true
}

func (l *fakeLog) LockLeases(_ context.Context, limit int) ([]lease.ID, error) {
	return l.leases[:min(limit, len(l.leases))], nil
}

func (l *fakeLog) KnownLeases(context.Context, int) ([]leases.KnownLease, int, error) {
	return []leases.KnownLease{
		{Lease: lease.Lease{ID: -4, TTL: 60}, Keys: []string{"a"}, KeyCount: 200}, {},
	}, 7, nil
}

// TestEntries checks that entries are described without their values.
func TestEntries(t *testing.T) {
	put, err := command.Encode(&pb.InternalRaftRequest{
		Put: &pb.PutRequest{Key: []byte("k"), Value: []byte("secret")},
	})
	if err != nil {
		t.Fatal(err)
	}
	commands := make([][]byte, maxRequests+2)
	for i := range commands {
		commands[i] = put
	}
	log := &fakeLog{}
	add := func(kind raftpb.EntryType, data []byte) {
		log.entries = append(log.entries, &raftpb.Entry{
			Index: new(uint64(len(log.entries) + 1)), Term: new(uint64(3)), Type: &kind, Data: data,
		})
	}
	add(raftpb.EntryNormal, nil)
	add(raftpb.EntryConfChangeV2, []byte("x"))
	add(raftpb.EntryNormal, group.Batch{Commands: commands}.Encode())
	add(raftpb.EntryNormal, []byte{0xff, 1})
	add(raftpb.EntryNormal, group.Batch{Commands: commands[:1]}.Encode())
	m := newFakeMember()
	m.MaintenanceService, m.LeaseService = log, log
	got := do(New(allOf(m), Config{}), "GET", "/console/v1/entries?limit=9")
	want := `200 application/json {"id":"a","entries":[{"index":1,"term":3,"kind":"leader"},` +
		`{"index":2,"term":3,"kind":"members"},{"index":3,"term":3,"kind":"requests","requests":[` +
		strings.Repeat(`"put \"k\", 6 bytes",`, maxRequests-1) + `"put \"k\", 6 bytes"],"count":7,` +
		`"refused":["","transaction compare failed","","",""],"refused_count":2},` +
		`{"index":4,"term":3,"kind":"requests","requests":["cannot be decoded (2 bytes)"]},` +
		`{"index":5,"term":3,"kind":"requests","requests":["put \"k\", 6 bytes"],"count":1,` +
		`"unsure":true}]}`
	if got != want || log.limit != 9 {
		t.Errorf("at most %d:\n got %s\nwant %s", log.limit, got, want)
	}
	if got := do(New(allOf(m), Config{}), "GET",
		"/console/v1/entries?limit=51"); !strings.HasPrefix(got, "400 ") {
		t.Error(got)
	}
}

func TestLocks(t *testing.T) {
	m, log := newFakeMember(), &fakeLog{leases: []lease.ID{-4, 31}}
	m.MaintenanceService, m.LeaseService = log, log
	if got := do(New(allOf(m), Config{}), "GET", "/console/v1/locks"); got !=
		`200 application/json {"leases":["-4","31"],"more":false}` {
		t.Error(got)
	}
	log.leases = make([]lease.ID, 2*maxLocks)
	got := do(New(allOf(m), Config{}), "GET", "/console/v1/locks")
	if strings.Count(got, `"0"`) != maxLocks || !strings.HasSuffix(got, `"more":true}`) {
		t.Error(got)
	}
}

func TestLeases(t *testing.T) {
	m := newFakeMember()
	m.LeaseService = &fakeLog{}
	if got := do(New(allOf(m), Config{}), "GET", "/console/v1/leases"); got !=
		`200 application/json {"count":7,"leases":[`+
			`{"id":"-4","granted_seconds":60,"keys":["YQ=="],"key_count":200},`+
			`{"id":"0","granted_seconds":0,"keys":[],"key_count":0}]}` {
		t.Error(got)
	}
}
