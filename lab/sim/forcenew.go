package sim

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// loseAllButOne simulates a permanent loss of quorum: all machines lose power, and only one comes
// back. The operator picks the voter with the most up-to-date log, so that no acknowledged write is
// lost, and restarts it as the only member, like --force-new-cluster.
func (w *world) loseAllButOne() {
	if w.healing {
		return
	}
	for _, m := range slices.Clone(w.active) {
		if m.up {
			m.crash(simdisk.DrawLoss(w.rng))
		}
	}
	left, last := w.newestVoter()
	if left == nil {
		w.fail("no voter has an intact disk")
		return
	}
	w.counts[MajoritiesLost]++
	w.trace.note("alone", uint64(left.id), uint64(w.now), 0)
	w.log.Debug("lost all members but one", "member", left.id)
	for _, m := range w.active {
		if m != left {
			m.halt()
			m.gone, m.captured = true, nil
		}
	}
	w.active = []*member{left}
	w.net.lose()
	// Terms, and indexes after the survivor's last entry, may be reused, because no remaining
	// member has seen them.
	clear(w.invariants.leaders)
	maps.DeleteFunc(w.invariants.entries,
		func(id entryID, _ entryContent) bool { return id.index > last })
	left.forceNew = true
	left.after(drawMean(w.rng, repairMean), func() {
		if w.rng.IntN(2) == 0 {
			left.arm(w.rng.IntN(30), simdisk.DrawLoss(w.rng))
		}
		left.start()
	})
}

// newestVoter returns the stopped voter with an intact disk whose log is the most up to date by
// Raft's rule, and the index of its last entry. That log contains every committed entry.
func (w *world) newestVoter() (newest *member, lastIndex uint64) {
	var at [2]uint64 // term and index of the last entry
	for _, m := range w.active {
		if !m.hasState || m.wiped || m.ended || !w.invariants.configs.now().IsVoter(m.id) {
			continue
		}
		// read a copy of the disk
		last, err := lastEntry(m.logOptions(m.disk.Crash(w.rng, simdisk.KeepAll)))
		if err != nil {
			w.fail("failed to read the log of crashed member %s: %w", m.id, err)
			return nil, 0
		}
		if newest == nil || slices.Compare(last[:], at[:]) > 0 {
			newest, at = m, last
		}
	}
	return newest, at[1]
}

// lastEntry returns the term and the index of a log's last entry.
func lastEntry(opts raftlog.Options) (last [2]uint64, err error) {
	log, err := raftlog.Open(opts)
	if err != nil {
		return last, err
	}
	defer log.Close()
	index, err := log.LastIndex()
	if err != nil {
		return last, err
	}
	term, err := log.Term(index)
	return [2]uint64{term, index}, err
}

// forceNewCluster returns the configuration that makes m the only member. The change is not visible
// until the state machine is flushed, and is repeated after a crash before that point.
func (m *member) forceNewCluster() *driver.Alone {
	return &driver.Alone{
		Note:    func() error { return nil },
		Context: m.w.context(&change{kind: changeAlone}),
	}
}

// checkForcedCluster checks a member that has become the only one. It must have every committed
// entry, and its whole log counts as committed from now on.
func (l *invariants) checkForcedCluster(m *member) {
	first, errFirst := m.log.FirstIndex()
	last, errLast := m.log.LastIndex()
	entries, err := m.log.Entries(first, last+1, 1<<40)
	if err := cmp.Or(errFirst, errLast, err); err != nil {
		m.w.fail("failed to read the log of member %s after forcing a new cluster: %w", m.id, err)
		return
	}
	if last <= l.lastCommitted {
		m.w.fail("member %s forced a new cluster at entry %d, but entry %d was already committed",
			m.id, last,
			l.lastCommitted)
		return
	}
	l.committed(m, entries)
	pos := m.driver.Position()
	if want := (group.Configuration{Voters: []group.MemberID{m.id}}); uint64(pos.Index) != last ||
		uint64(pos.ConfigIndex) != last || !sameConfiguration(pos.Config, want) {
		m.w.fail("member %s should be the only member, but at entry %d of %d its configuration "+
			"is %+v", m.id,
			pos.Index, last, pos.Config)
		return
	}
	l.configs.forced(pos)
}

// forced records the single-member configuration of a forced new cluster, which shares no quorum
// with the previous one.
func (c *configs) forced(pos group.Position) {
	for _, id := range c.now().Members() {
		if !pos.Config.Contains(id) {
			c.out[id] = pos.ConfigIndex
		}
	}
	c.at[pos.ConfigIndex], c.last, c.joint = pos.Config, pos.ConfigIndex, nil
	c.order = append(c.order, pos.ConfigIndex)
}
