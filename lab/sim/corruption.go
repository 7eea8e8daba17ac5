package sim

import (
	"encoding/binary"
	"hash/fnv"
	"path"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// tryCorruption flips one bit of the Raft log, or of the in-memory state machine's files, on a copy
// of a cleanly stopped member's disk. The corruption must be detected or have no effect (R9).
// logHash is the hash of the intact log.
func (m *member) tryCorruption(logHash uint64) {
	w := m.w
	copied := m.disk.Crash(w.rng, simdisk.KeepAll)
	dir := logDir
	if !w.profile.realStore && w.rng.IntN(4) == 0 {
		dir = statemachine.Dir
	}
	names, err := copied.List(dir)
	if err != nil || len(names) == 0 {
		w.fail("failed to list %s on member %s: %d names, %w", dir, m.id, len(names), err)
		return
	}
	name := path.Join(dir, names[w.rng.IntN(len(names))])
	info, err := copied.Stat(name)
	if err != nil || info.Size() == 0 {
		return
	}
	bit := w.rng.Int64N(info.Size() * 8)
	if err := copied.FlipBit(name, bit); err != nil {
		w.fail("%w", err)
		return
	}
	w.counts[BitsFlipped]++
	if dir == statemachine.Dir {
		m.checkCorruptState(copied, name, bit)
	} else {
		m.checkCorruptLog(copied, name, bit, logHash)
	}
}

func (m *member) checkCorruptLog(fs *simdisk.FS, name string, bit int64, logHash uint64) {
	log, err := raftlog.Open(m.logOptions(fs))
	if err != nil {
		m.w.counts[DamageRefused]++
		return
	}
	defer log.Close()
	if got, err := logContent(log); err == nil && got != logHash {
		m.w.fail("member %s: bit %d of %s was flipped, but the Raft log opens without error and "+
			"with different contents",
			m.id, bit, name)
	}
}

func (m *member) checkCorruptState(fs *simdisk.FS, name string, bit int64) {
	opened, err := m.w.driver.Open(fs, m.founders(), false, nil)
	if err != nil {
		m.w.counts[DamageRefused]++
		return
	}
	defer opened.Close()
	pos := opened.Position()
	if known, ok := m.w.invariants.states[pos.Index]; ok &&
		known.fingerprint != opened.Fingerprint() {
		m.w.fail("member %s: bit %d of %s was flipped, but the state machine opens without error "+
			"and with different contents",
			m.id, bit, name)
	}
}

// logContent returns a hash of the log's contents.
func logContent(l *raftlog.Log) (uint64, error) {
	h := fnv.New64a()
	number := func(n uint64) { _, _ = h.Write(binary.BigEndian.AppendUint64(nil, n)) }
	first, err := l.FirstIndex()
	if err != nil {
		return 0, err
	}
	last, err := l.LastIndex()
	if err != nil {
		return 0, err
	}
	number(first)
	number(last)
	hs := l.HardState()
	number(hs.GetTerm())
	number(hs.GetVote())
	number(uint64(l.Snapshot().Index))
	if first > last {
		return h.Sum64(), nil
	}
	entries, err := l.Entries(first, last+1, 1<<40)
	for _, e := range entries {
		number(hashEntry(e))
	}
	return h.Sum64(), err
}
