package lifecycle

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/raftlog"
)

func TestIsDamage(t *testing.T) {
	failed := func(kind error, errno syscall.Errno) error {
		return fmt.Errorf("%w: %w", kind, &fs.PathError{Op: "open", Path: "file", Err: errno})
	}
	for _, err := range []error{
		datadir.ErrDamaged, raftlog.ErrDamaged, store.ErrDamaged, member.ErrWiped,
		failed(raftlog.ErrBroken, syscall.ENOENT), core.ErrLogMismatch,
	} {
		if !IsDamage(fmt.Errorf("open: %w", err)) {
			t.Errorf("%v is not damage", err)
		}
	}
	for _, err := range []error{
		nil, datadir.ErrNewer, datadir.ErrInUse, datadir.ErrForeign, datadir.ErrLogElsewhere,
		store.ErrNewerFormat, raftlog.ErrNewerFormat, raftlog.ErrForeign, member.ErrRemoved,
		handshake.ErrLeftBehind, replica.ErrBroken, failed(raftlog.ErrBroken, syscall.ENOSPC),
		failed(raftlog.ErrBroken, syscall.EIO), failed(store.ErrDamaged, syscall.EACCES),
		failed(datadir.ErrUnusable, syscall.ENOENT),
		fmt.Errorf("%w: %w", store.ErrDamaged, ErrNotRepaired),
		fmt.Errorf("%w: apply entries 4-5: key \"entries are missing\"", replica.ErrBroken),
	} {
		if IsDamage(err) {
			t.Errorf("%v is damage", err)
		}
	}
}

func TestRemovedMemberKeepsItsFilesWithoutProof(t *testing.T) {
	then := func(e history.Epoch) *history.History {
		return &history.History{Epochs: append(upTo(20, 7).Epochs, e), Committed: e.Last}
	}
	for name, r := range map[string]relation{
		"contained":    {own: upTo(20, 7), cluster: upTo(50, 7), contains: true},
		"equal":        {own: upTo(20, 7), cluster: upTo(20, 7), contains: true},
		"unidentified": {own: upTo(20, 0), cluster: upTo(50, 0)},
		"in a gap": {
			own:     then(history.Epoch{Term: 3, First: 21, Last: 30, ID: 8}),
			cluster: then(history.Epoch{Term: 9, First: 80, Last: 90, ID: 9}),
		},
	} {
		var s situation
		s.Kind, s.Disk.State, s.Disk.Holdings.History = Pod, Removed, r.own
		s.Cluster = Cluster{Slot: Unlisted, Quorum: true, Dismissed: true, History: r.cluster}
		if _ = Decide(s.Facts).Discard(&s); s.erased != r.contains || s.setAside == r.contains {
			t.Errorf("%s: erased: %t, set aside: %t", name, s.erased, s.setAside)
		}
	}
}

func TestOnlyDamagedFilesAreReplacedWithoutProof(t *testing.T) {
	disk := vfs.NewMem()
	dir, err := datadir.Open(disk, "data")
	if err != nil {
		t.Fatal(err)
	}
	id := datadir.Identity{Cluster: 1, Member: 2, Name: "a", Complete: true}
	if err := errors.Join(dir.Write(id), dir.Close()); err != nil {
		t.Fatal(err)
	}
	for state, cause := range map[State]error{
		Outdated: member.ErrWiped, Removed: member.ErrRemoved, Reverted: core.ErrLogMismatch,
		Damaged: raftlog.ErrDamaged,
	} {
		d, _ := ObserveDisk(disk, "data", "", Failure{Err: cause, Ran: true})
		if err := d.Holdings.Check(nil); d.State != state || (err == nil) != (state == Damaged) {
			t.Errorf("%v: state %d, want %d; replacement: %v", cause, d.State, state, err)
		}
	}
}

func TestIntactFilesNeedProofUnlessTheyHoldNoData(t *testing.T) {
	for name, c := range map[string]struct {
		saved        *history.History
		initialState string
		cause        error
		needsProof   bool
	}{
		"entries":       {upTo(20, 7), "", member.ErrWiped, true},
		"imported keys": {upTo(2, 0), "9 5 1f false", member.ErrWiped, true},
		"no data":       {upTo(2, 0), "", member.ErrWiped, false},
		"corrupt":       {upTo(20, 7), "", raftlog.ErrDamaged, false},
	} {
		disk := vfs.NewMem()
		dir, err := datadir.Open(disk, "data")
		if err != nil {
			t.Fatal(err)
		}
		id := datadir.Identity{
			Cluster: 1, Member: 2, Name: "a", Complete: true, InitialState: c.initialState,
		}
		logDir := dir.LogPath()
		if err := errors.Join(dir.Write(id), disk.MkdirAll(logDir, 0o700)); err != nil {
			t.Fatal(err)
		}
		f, err := disk.Create(disk.PathJoin(logDir, history.File), vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Write(c.saved.Encode())
		if err := errors.Join(err, f.Close(), dir.Close()); err != nil {
			t.Fatal(err)
		}
		d, _ := ObserveDisk(disk, "data", "", Failure{Err: c.cause})
		if err := d.Holdings.Check(nil); d.Holdings.History == nil || (err != nil) != c.needsProof {
			t.Errorf("%s: %+v; replacement: %v", name, d.Holdings, err)
		}
	}
}
