package core

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

func logAt(t *testing.T, at raftlog.Snapshot) *raftlog.Log {
	t.Helper()
	log, err := raftlog.Create(raftlog.Options{
		FS: vfs.NewMem(), Dir: "log", Identity: raftlog.Identity{Cluster: 1, Member: 5},
		SegmentSizeBytes: 1 << 16, Logger: slog.New(slog.DiscardHandler),
	}, at)
	if err != nil {
		t.Fatal(err)
	}
	return log
}

// TestAnnouncementOfReplacedEntry follows figure 8 of the Raft paper. A member has entries 5 and
// 6 of term 2 on its disk. The deposed leader of term 3 replaces them, and before that is written,
// a peer reports an entry as committed.
func TestAnnouncementOfReplacedEntry(t *testing.T) {
	appendOf := func(term uint64, indexes ...uint64) Event {
		m := &raftpb.Message{
			Type: raftpb.MsgApp.Enum(), From: &term, To: new(uint64(5)), Term: &term,
			Index: new(uint64(4)), LogTerm: new(uint64(1)), Commit: new(uint64(4)),
		}
		for _, index := range indexes {
			m.Entries = append(m.Entries, &raftpb.Entry{Index: &index, Term: &term})
		}
		return Receive{Messages: []*raftpb.Message{m}}
	}
	announced := func(index, term uint64) Event {
		return Receive{Messages: []*raftpb.Message{{
			Type: msgCommitted.Enum(), From: new(uint64(4)), To: new(uint64(5)),
			Index: &index, LogTerm: &term,
		}}}
	}
	replace := appendOf(3, 5)
	for name, c := range map[string]struct {
		steps [][]Event
		want  group.Index
	}{
		"the stored entry":        {[][]Event{{replace}, {announced(5, 2)}}, 4},
		"in the same step":        {[][]Event{{replace, announced(5, 2)}}, 4},
		"beyond the end":          {[][]Event{{replace}, {announced(6, 2)}}, 4},
		"known from a history":    {[][]Event{{replace}, {KnownCommitted{Term: 2, Index: 5}}}, 4},
		"the unwritten entry":     {[][]Event{{replace}, {announced(5, 3)}}, 5},
		"an entry that is intact": {[][]Event{{announced(6, 2)}}, 6},
	} {
		t.Run(name, func(t *testing.T) {
			log := logAt(t, raftlog.Snapshot{Index: 4, Term: 1})
			at := group.Position{
				Index: 4, Term: 1,
				Config: group.Configuration{Voters: []group.MemberID{1, 2, 3, 4, 5}},
			}
			member, err := New(Config{
				ID: 5, Log: log, Position: at, CurrentPosition: func() group.Position { return at },
				ElectionTicks: 10, HeartbeatTicks: 1, Logger: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				t.Fatal(err)
			}
			step := func(events ...Event) Effects {
				fx, err := member.Step(events...)
				if err != nil {
					t.Fatal(err)
				}
				return fx
			}
			written, _, err := NewLogWriter(log, nil).Write(step(appendOf(2, 5, 6)).Appends)
			if err != nil {
				t.Fatal(err)
			}
			step(written)
			for _, events := range c.steps {
				step(events...)
			}
			if got := member.Status().Committed; got != c.want {
				t.Errorf("the commit index is %d, want %d", got, c.want)
			}
		})
	}
}

// TestLogViewMatchesModel compares the view with a slice of terms, while the writes lag.
func TestLogViewMatchesModel(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		log := logAt(t, raftlog.Snapshot{Index: 1, Term: 1})
		view, err := newLogView(log)
		if err != nil {
			t.Fatal(err)
		}
		terms := []group.Term{0, 1} // by index
		term, first, applied := uint64(1), 1, 1
		var pending []raftlog.Batch
		for range 100 {
			switch random.IntN(8) {
			case 0: // a snapshot
				term++
				first = applied + 1 + random.IntN(4)
				applied, terms = first, append(make([]group.Term, first), group.Term(term))
				view.append(&raftpb.Message{Snapshot: &raftpb.Snapshot{
					Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(first)), Term: new(term)},
				}})
				pending = append(pending, raftlog.Batch{
					Snapshot: &raftlog.Snapshot{Index: group.Index(first), Term: group.Term(term)},
				})
			case 1: // all writes complete, and some entries are applied
				if err := log.Append(pending...); err != nil {
					t.Fatal(err)
				}
				pending = nil
				applied += random.IntN(len(terms) - applied)
				view.appliedTo(group.Index(applied))
			case 2, 3: // a new leader replaces some entries
				term++
				terms = terms[:applied+1+random.IntN(len(terms)-applied)]
				fallthrough
			default:
				entries := []*raftpb.Entry{{Index: new(uint64(len(terms))), Term: new(term)}}
				terms = append(terms, group.Term(term))
				view.append(&raftpb.Message{Entries: entries})
				pending = append(pending, raftlog.Batch{Entries: entries})
			}
			for index := first - 1; index <= len(terms); index++ {
				got, err := view.term(group.Index(index))
				var ok bool
				switch {
				case index < first:
					ok = errors.Is(err, raft.ErrCompacted)
				case index == len(terms):
					ok = errors.Is(err, raft.ErrUnavailable)
				default:
					ok = err == nil && got == terms[index]
				}
				if !ok {
					t.Fatalf("seed %d: entry %d has term %d, %v; the terms are %v", seed, index,
						got, err, terms)
				}
			}
		}
	}
}
