package store

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestRejected checks that rejections are recorded for recent entries since Open, up to a limit per
// entry.
func TestRejected(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	if _, known := s.Rejected(testPosition.Index); known {
		t.Error("Rejected covers an entry that was applied before Open")
	}
	kept := put("none", "")
	kept.IgnoreValue = true
	failing := &pb.TxnRequest{Compare: []*pb.Compare{
		{Key: []byte("none"), Target: pb.Compare_CREATE, Result: pb.Compare_GREATER},
	}}
	check := func(want string) {
		t.Helper()
		got, known := s.Rejected(s.Position().Index)
		if text := fmt.Sprint(got.Count, got.First); !known || text != want {
			t.Errorf("known %v, got %s, want %s", known, text, want)
		}
	}
	apply(t, s, put("k", "v"), kept, &pb.TxnRequest{}, failing, put("k", "w"))
	first := s.Position().Index
	check("2 [{1 key not found} {3 transaction compare failed}]")
	mustApply(t, s, put("k", "v"))
	check("0 []")
	for range 2 * retainedRejections {
		apply(t, s, failing, failing, failing, failing, failing, failing, failing, failing, failing)
	}
	if got, _ := s.Rejected(s.Position().Index); got.Count != 9 ||
		len(got.First) != rejectionsPerEntry {
		t.Errorf("entry with many rejections: count %d, %d listed", got.Count, len(got.First))
	}
	if _, known := s.Rejected(first); known {
		t.Errorf("the first entry is still retained after %d others", 2*retainedRejections)
	}
}

// A member has not executed the entries that a snapshot covers, so it must not report that all of
// their commands were applied.
func TestRejectionsBeforeASnapshotAreUnknown(t *testing.T) {
	leader := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, leader)
	follower := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, follower)
	apply(t, leader, &pb.PutRequest{Key: []byte("none"), IgnoreValue: true})
	skipped := leader.Position().Index

	transfer(t, leader, follower)
	if got, known := follower.Rejected(skipped); known {
		t.Errorf("an entry with a rejection is reported to have %d", got.Count)
	}
	mustApply(t, follower, put("k", "v"))
	if _, known := follower.Rejected(skipped + 1); !known {
		t.Error("the entry after the snapshot is unknown")
	}
}
