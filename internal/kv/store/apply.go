package store

import (
	"errors"
	"maps"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/chans"
	"github.com/kvorum/kvorum/replica/group"
)

// The caller of Apply limits the entries by their size in the Raft log, which says little about
// their effect. A put of 30 bytes that keeps its value writes that value again, and a deletion or a
// revocation writes a record for each key. A batch holds all of that in memory until it commits.
//
// Apply therefore divides its entries into batches by what they have written. Each batch stores the
// position of its own last entry, so a crash leaves a prefix of the log (invariant R1). The results
// do not depend on the division, so members need not agree on it.

const (
	// defaultBatchBytes is the mvcc.Writer.WrittenBytes at which a batch ends. It exceeds what the
	// entries of a full Apply call usually write, so only entries with a large effect are divided.
	defaultBatchBytes = 4 << 20
	// minBatchBytes is the smallest initial size of a batch. Pebble requires a power-of-two number
	// of KiB, and copies a batch each time it grows.
	minBatchBytes = 4 << 10
	// maxRetainedBatchBytes is the size of the largest batch whose memory is reused.
	maxRetainedBatchBytes = 4 << 20
)

// Apply implements group.StateMachine. It may write the entries in several atomic batches. After an
// error, Position is that of the last batch that was written.
func (s *Store) Apply(entries []group.Entry, pos group.Position) error {
	return s.apply(entries, pos, nil)
}

// applyCall is the state that the batches of one Apply call share.
type applyCall struct {
	rest []group.Entry  // the entries that have not been applied
	end  group.Position // the position after the last of them
	// expected is the number of entries for which the next batch allocates memory.
	expected int
	long     bool // see Store.isLong
	commandSource
	responseBudget
}

// apply applies the entries. If decoded is not nil, it holds their decoded commands.
func (s *Store) apply(entries []group.Entry, pos group.Position, decoded []decodedCommand) error {
	if s.opts.Now != nil {
		defer s.measure(s.opts.Now(), len(entries), pos.Index)
	}
	g := s.generation()
	defer s.release(g)
	call := applyCall{
		rest: entries, end: pos, expected: len(entries),
		long:           decoded == nil && s.isLong(g, entries),
		commandSource:  commandSource{reader: s.reader, decoded: decoded},
		responseBudget: responseBudget{responseBytes: s.opts.ResponseBytes},
	}
	for {
		if err := s.applyBatch(g, &call); err != nil {
			return err
		}
		if len(call.rest) == 0 {
			return nil
		}
	}
}

// applyBatch applies the next entries of a call in one atomic write: at least one, if any remain.
func (s *Store) applyBatch(g *generation, call *applyCall) error {
	if err := s.awaitWritable(g); err != nil {
		return err
	}
	if err := g.state.KeepUp(); err != nil {
		return s.checkApply(g, err)
	}
	commands, sizeBytes := estimateBatch(call.rest[:min(call.expected, len(call.rest))])
	batch := g.db.NewBatchWithSize(sizeBytes, maxRetainedBatchBytes)
	defer batch.Close()
	recording := s.observer != nil && s.observer.Recording()
	var keys *mvcc.Writer
	// A write that waits for a flush must not block reads, status and metrics. It waits forever if
	// the disk hangs.
	if call.long || g.monitor.stall.isNear(sizeBytes, &s.opts) {
		keys = g.state.BeginLong(batch)
	} else {
		keys = g.state.Begin(batch)
	}
	a := newApplier(g, keys, batch, s.opts.Leases)
	a.commandSource, a.responseBudget = call.commandSource, call.responseBudget
	a.quotas.trackUsage(keys)
	if recording {
		a.Record(commands)
		if o, ok := s.observer.(PreviousObserver); ok && o.RecordingPrevious() {
			a.RecordPrevious()
		}
	}

	done, err := a.entries(call.rest, s.opts.batchBytes)
	if err != nil {
		return s.abort(g, a, err)
	}
	pos := call.end
	if done < len(call.rest) {
		pos = positionAfter(s.Position(), call.rest[:done])
	}
	call.rest, call.expected = call.rest[done:], done
	call.commandSource, call.responseBudget = a.commandSource, a.responseBudget

	tablesChanged, err := a.writeChanges(batch)
	err = errors.Join(err, a.Err(), a.quotas.write(batch), a.writeAuth(batch),
		batch.Set([]byte(metaPosition), pos.Encode()))
	if err != nil {
		return s.abort(g, a, err)
	}
	// Read these before the commit, which ends the Writer's exclusive access.
	reached := committedBatch{
		pos: pos, hash: a.Hash(), revision: a.Revision(),
		recorded: recording, tablesChanged: tablesChanged,
	}
	g.monitor.stall.wrote(a.WrittenBytes())
	if err := g.auth.commit(a.auth, a.Commit); err != nil {
		return err
	}
	s.publish(g, a, &reached)
	return nil
}

// estimateBatch returns the number of commands in the entries, and the likely size of their batch.
func estimateBatch(entries []group.Entry) (commands, sizeBytes int) {
	const recordOverheadBytes = 64
	wanted := 0
	for i := range entries {
		commands += len(entries[i].Commands)
		for _, c := range entries[i].Commands {
			wanted += len(c) + recordOverheadBytes
		}
	}
	sizeBytes = minBatchBytes
	for sizeBytes < wanted && sizeBytes < maxRetainedBatchBytes {
		sizeBytes *= 2
	}
	return commands, sizeBytes
}

// entries executes entries until they have written maxBytes, and returns their number. It never
// stops inside an entry, because a position cannot describe that. After an error, the store must
// not be used.
func (a *applier) entries(entries []group.Entry, maxBytes int64) (done int, err error) {
	reconfigured := false
	for i := range entries {
		e := &entries[i]
		if err := a.entry(e); err != nil {
			return 0, err
		}
		if e.Index%checkpointEvery == 0 {
			a.passed = append(a.passed, Checkpoint{e.Index, a.Hash()})
		}
		// Only the caller knows the position after a configuration change, so the batch must then
		// continue to the end. The callers pass such an entry by itself.
		reconfigured = reconfigured || e.Config != nil
		if a.WrittenBytes() >= maxBytes && !reconfigured {
			return i + 1, nil
		}
	}
	return len(entries), nil
}

// positionAfter returns the position after entries that follow pos and change no configuration.
func positionAfter(pos group.Position, entries []group.Entry) group.Position {
	sessions := make(map[group.MemberID]group.Session, len(pos.Sessions))
	maps.Copy(sessions, pos.Sessions) // the old map is shared
	for i := range entries {
		e := &entries[i]
		pos.Index, pos.Term = e.Index, e.Term
		// Without its session, a duplicate of the entry would be applied again after a restart
		// (invariant R22). An empty, skipped or imported entry has no origin.
		if e.Origin != (group.Origin{}) {
			sessions[e.Origin.Member] = group.Session{Boot: e.Origin.Boot, Seq: e.Origin.Seq}
		}
	}
	pos.Sessions = sessions
	return pos
}

// abort discards a batch. The key index is then ahead of the database, so the failure is recorded
// before readers are admitted again.
func (s *Store) abort(g *generation, a *applier, cause error) error {
	cause = s.checkApply(g, cause)
	return errors.Join(cause, a.Abort())
}

// committedBatch describes the state after a batch.
type committedBatch struct {
	pos           group.Position
	hash          uint64
	revision      int64
	recorded      bool // the events were recorded
	tablesChanged bool
}

// publish makes the rest of a committed batch visible, and notifies the observers. The keys, the
// leases and the users are visible already.
func (s *Store) publish(g *generation, a *applier, b *committedBatch) {
	tokenChanges := a.auth.TokenChanges()
	if s.tokens != nil && (len(tokenChanges) > 0 || a.auth.Changed()) {
		s.tokens.Apply(tokenChanges)
	}
	if s.observer != nil {
		s.observer.Applied(b.revision, a.Events(), b.recorded)
	}
	g.quotas.publish()
	// The checkpoints precede the tables, whose hashReset allows them to be compared. A hash from
	// before the reset would look like a divergence.
	if a.hashReset.changed {
		g.checkpoints.reset()
	}
	g.checkpoints.add(a.passed, Checkpoint{b.pos.Index, b.hash}, b.revision)
	configIndexMoved := a.members.setConfigIndex(b.pos.ConfigIndex)
	if b.tablesChanged || configIndexMoved {
		g.published.Store(a.forPublishing())
		s.announceTables(g, &a.tables)
	}
	if b.tablesChanged || a.auth.Changed() {
		s.upkeep.triggerMetadataCopy()
	}
	if len(a.rejected) > 0 {
		s.rejections.add(a.rejected)
	}

	// The position is last, so that a reader that has waited for an index finds all of its effects.
	s.position.Store(new(b.pos))

	chans.Signal(s.upkeep.written)
	s.stager.dropRecords(b.pos.Index)
	// A deterministic store has no goroutine that would continue an earlier pruning.
	if a.compacted || s.opts.Deterministic {
		s.pruner.trigger(g)
	}
	s.indexer.trigger(g)
}

// announceTables acts on the tables that a batch has changed, once they are published.
func (s *Store) announceTables(g *generation, t *tables) {
	if t.version.changed {
		g.upgradeFormat(s.opts)
	}
	if t.level.changed {
		s.publishLevel(g)
	}
	if t.members.changed && s.opts.Members != nil {
		s.opts.Members(t.members.load())
	}
	if t.catalog.changed {
		s.opts.CatalogChanged()
	}
}

// measure reports the duration of an Apply call, and logs a warning if the call was slow.
func (s *Store) measure(began time.Time, entries int, last group.Index) {
	took := s.opts.Now().Sub(began)
	if s.opts.Applied != nil {
		s.opts.Applied(entries, took)
	}
	if took > s.opts.SlowApply {
		s.opts.Logger.Warn("apply request took too long", "took", took,
			"expected-duration", s.opts.SlowApply, "entries", entries, "index", uint64(last))
	}
}
