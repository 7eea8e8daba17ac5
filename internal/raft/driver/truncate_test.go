package driver

import (
	"cmp"
	"math"
	"testing"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// longLog has the entries 1 to 1000, of 100 bytes each.
type longLog struct {
	Log
	cut            group.Index
	hasRemovedFree bool
}

func (*longLog) SizeBytes() int64            { return 100_000 }
func (*longLog) FirstIndex() (uint64, error) { return 1, nil }
func (*longLog) LastIndex() (uint64, error)  { return 1000, nil }

func (*longLog) Boot() uint64               { return 1 }
func (*longLog) Snapshot() raftlog.Snapshot { return raftlog.Snapshot{} }

func (l *longLog) TruncateBelow(i group.Index) error {
	l.cut = i
	return nil
}

func (l *longLog) RemoveFreeSegments() error {
	l.hasRemovedFree = true
	return nil
}

type durableTo struct {
	group.StateMachine
	index group.Index
}

func (d durableTo) DurableIndex() group.Index { return d.index }
func (durableTo) Position() group.Position    { return group.Position{Index: 1000} }

// TestTruncate checks that the log retains the entries needed by the state machine, Raft,
// followers, snapshot receivers and the archive, up to the corresponding limits.
func TestTruncate(t *testing.T) {
	for name, c := range map[string]struct {
		durable    group.Index
		follower   uint64      // first index that a follower needs
		receiver   group.Index // first index that a snapshot receiver needs
		stateBytes int64
		archive    group.Index // first index that the archive needs
		unheard    group.Index // applied entries not yet reported to Raft
		diskBytes  int64       // for LimitLog
		pinned     group.Index // for LimitLog
		limits     Limits
		want       group.Index
	}{
		"short enough": {durable: 999, limits: Limits{LogKeepBytes: 100_000}},
		"only one segment more": {
			durable: 999, limits: Limits{LogKeepBytes: 90_000, SegmentBytes: 10_000},
		},
		"all but what is kept": {durable: 999, limits: Limits{LogKeepBytes: 20_000},
			want: 801},
		"entries that are not durable": {durable: 500, limits: Limits{LogKeepBytes: 20_000},
			want: 501},
		"nothing is durable": {durable: 0, limits: Limits{LogKeepBytes: 20_000}},
		"a slow follower": {
			durable: 999, follower: 300, limits: Limits{LogFlushBytes: 100_000}, want: 300,
		},
		"a follower that is too slow": {
			durable: 999, follower: 300, limits: Limits{LogFlushBytes: 99_999}, want: 1000,
		},
		"snapshot in flight": {
			durable: 999, receiver: 200, limits: Limits{LogCatchUpBytes: 100_000}, want: 200,
		},
		"snapshot in flight for too long": {
			durable: 999, receiver: 200, limits: Limits{LogCatchUpBytes: 99_999}, want: 1000,
		},
		"lagging archive": {
			durable: 999, archive: 200, limits: Limits{LogArchiveBytes: 100_000}, want: 200,
		},
		"archive unavailable for too long": {
			durable: 999, archive: 200, limits: Limits{LogArchiveBytes: 99_999}, want: 1000,
		},
		"short of disk space": {
			durable: 999, diskBytes: 20_000, limits: Limits{LogKeepBytes: 100_000}, want: 801,
		},
		"archive on a short disk": {
			durable: 999, archive: 200, diskBytes: 20_000, want: 801,
			limits: Limits{LogKeepBytes: 100_000, LogArchiveBytes: 100_000},
		},
		"working archive on a short disk": {
			durable: 999, archive: 200, pinned: 300, diskBytes: 20_000, want: 300,
			limits: Limits{LogKeepBytes: 100_000, LogArchiveBytes: 100_000},
		},
		"working archive that is far behind": {
			durable: 999, archive: 200, pinned: 300, want: 300,
			limits: Limits{LogArchiveBytes: 99_999},
		},
		"archive of a few segments on a short disk": {
			durable: 999, archive: 200, diskBytes: 20_000, want: 200,
			limits: Limits{LogKeepBytes: 100_000, LogArchiveBytes: 100_000, SegmentBytes: 40_000},
		},
		"entries that are not durable on a short disk": {durable: 500, diskBytes: 1, want: 501},
		"apply in progress": {
			durable: 999, unheard: 700, limits: Limits{LogKeepBytes: 20_000}, want: 301,
		},
		"larger snapshot in flight": {durable: 999, receiver: 200, stateBytes: 100_000, want: 200},
	} {
		t.Run(name, func(t *testing.T) {
			log := &longLog{}
			state := durableTo{index: c.durable}
			applier, err := core.NewApplier(1, log, state)
			if err != nil {
				t.Fatal(err)
			}
			cfg := Config{Log: log, Limits: c.limits, StateMachine: state}
			w := (&Member{cfg: cfg, applier: applier}).NewWriter()
			w.flushState.running = make(chan struct{}) // pretend that a flush is running
			w.status.Store(&publishedStatus{Status: core.Status{Applied: 1000 - c.unheard}})
			w.keepFrom.Store(c.follower)
			w.KeepLog(c.archive)
			w.Appends = newMailbox[core.Append]()
			w.LimitLog(cmp.Or(c.diskBytes, math.MaxInt64), c.pinned)
			if c.receiver != 0 {
				w.sends.begin(2, c.receiver).Store(c.stateBytes)
			}
			if err := w.truncate(); err != nil || log.cut != c.want {
				t.Errorf("cut below %d, want %d (%v)", log.cut, c.want, err)
			}
			if log.hasRemovedFree != (c.diskBytes != 0) {
				t.Errorf("removed the free segments: %t", log.hasRemovedFree)
			}
		})
	}
}

type flushCount struct {
	Environment
	n int
}

func (f *flushCount) BeginFlush() { f.n++ }

// TestLongLogStartsAFlush checks when the log writer makes the state machine catch up.
func TestLongLogStartsAFlush(t *testing.T) {
	for _, c := range []struct {
		limit   int64
		durable group.Index
		flushes int
	}{{99_999, 500, 1}, {100_000, 500, 0}, {99_999, 1000, 0}} {
		log, state, env := &longLog{}, durableTo{index: c.durable}, new(flushCount)
		applier, err := core.NewApplier(1, log, state)
		if err != nil {
			t.Fatal(err)
		}
		cfg := Config{Log: log, StateMachine: state, Env: env}
		cfg.Limits.LogFlushBytes = c.limit
		w := (&Member{cfg: cfg, applier: applier}).NewWriter()
		w.status.Store(&publishedStatus{})
		if err := w.truncate(); err != nil || env.n != c.flushes {
			t.Errorf("%+v: %d flushes, %v", c, env.n, err)
		}
	}
}
