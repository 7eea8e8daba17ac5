package core

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// BeginAlone forces a new group with this member as its only voter, to recover from a permanent
// loss of quorum. It must be called before the Core is created.
//
// BeginAlone acts like a new leader, without an election: it treats every entry in the log as
// committed, and appends an empty entry in a new term. That entry replaces the configuration, even
// a joint one, with this member alone.
//
// note is called after validation and before anything is changed. It must durably record that
// BeginAlone has to be called at every start until the state machine has been flushed afterward.
// The operation cannot be undone, because the state may then include entries that the old group
// never committed. Repeating it is harmless. context is passed to the state machine, like
// group.Reconfiguration.Context.
func (a *Applier) BeginAlone(log Log, note func() error, context []byte) error {
	st := storage{log: log, position: a.Position()}
	if err := st.check(); err != nil {
		return err
	}
	if !st.position.Config.Contains(a.self) {
		return fmt.Errorf("%w: %s is not in the configuration stored in its state",
			group.ErrNotMember,
			a.self)
	}
	if err := note(); err != nil {
		return err
	}
	last, err := a.applyAll(log)
	if err != nil {
		return err
	}
	lastTerm, err := log.Term(last)
	if err != nil {
		return fmt.Errorf("failed to read term of entry %d: %w", last, err)
	}
	term := max(lastTerm, log.HardState().GetTerm()) + 1
	e := &raftpb.Entry{Index: new(last + 1), Term: new(term), Type: raftpb.EntryNormal.Enum()}
	hard := &raftpb.HardState{Term: new(term), Vote: new(uint64(a.self)), Commit: new(last + 1)}
	if err := log.Append(raftlog.Batch{
		HardState: hard, Entries: []*raftpb.Entry{e}, Sync: true,
	}); err != nil {
		return fmt.Errorf("%w: append to the Raft log: %w", ErrBroken, err)
	}
	return a.applyAlone(e, context)
}

// applyAll applies the entire log, skipping configuration changes that would remove this member. It
// returns the last index.
func (a *Applier) applyAll(log Log) (last uint64, err error) {
	a.keepSelf = true
	defer func() { a.keepSelf = false }()
	if last, err = log.LastIndex(); err != nil {
		return 0, err
	}
	return last, a.applyThrough(log, last)
}

// applyAlone applies e as the entry that makes this member the only voter.
func (a *Applier) applyAlone(e *raftpb.Entry, context []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := applyRun{Applier: a, out: &Outcome{}}
	r.begin()
	entry, err := advance(&r.next, e)
	if err != nil {
		return err
	}
	r.configure(&entry, nil, group.Configuration{Voters: []group.MemberID{a.self}},
		group.Reconfiguration{Context: context})
	r.entries = append(r.entries, entry)
	return r.end()
}
