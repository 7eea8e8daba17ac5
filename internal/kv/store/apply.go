package store

import (
	"errors"
	"maps"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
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
	// minBatchBytes is the smallest initial size of a batch. Pebble copies a batch each time it
	// doubles its size.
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
	// expected is the number of entries for which the next batch allocates memory. Once a call has
	// been divided, the previous batch is a better guess than all remaining entries.
	expected int
	long     bool // the entries touch too many keys to block readers; see Store.isLong
	commandSource
	responseBudget
}

// apply applies the entries. If decoded is not nil, it holds their decoded commands.
func (s *Store) apply(entries []group.Entry, pos group.Position, decoded []decodedCommand) error {
	if s.opts.Now != nil {
		// The arguments are evaluated here, so the first one is the start time.
		defer s.measure(s.opts.Now(), len(entries), pos.Index)
	}
	g := s.acquire()
	defer s.release(g)
	call := applyCall{
		rest: entries, end: pos, expected: len(entries),
		// ApplyQuick has already excluded long commands.
		long:           decoded == nil && s.isLong(g, entries),
		commandSource:  commandSource{reader: s.reader, decoded: decoded},
		responseBudget: responseBudget{responseBytes: s.opts.ResponseBytes},
	}
	// Each batch applies at least one entry, so the loop ends. A call without entries still writes
	// one batch, which stores the position.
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
	// A restart would apply the entries after a lower position for a second time. An equal one is
	// valid, because a restore applies the commands of an entry in separate calls.
	appliedIndex := s.position.Load().Index
	if call.end.Index < appliedIndex {
		return assert.Failed("the position %d is not below the applied index %d", call.end.Index,
			appliedIndex)
	}
	// The key index would outgrow its memory if the writes were faster than the indexer.
	if err := g.state.KeepUp(); err != nil {
		return s.checkApply(g, err)
	}
	commands, sizeBytes := estimateBatch(call.rest[:min(call.expected, len(call.rest))])
	batch := g.db.NewBatchWithSize(sizeBytes, maxRetainedBatchBytes)
	defer batch.Close()
	recording := s.observer != nil && s.observer.Recording()
	// A write that waits for a flush must not block reads, status and metrics. It waits forever if
	// the disk hangs.
	mayTakeLong := call.long || g.monitor.stall.isNear(sizeBytes, &s.opts)
	var keys *mvcc.Writer
	if mayTakeLong {
		keys = g.state.BeginLong(batch)
	} else {
		keys = g.state.Begin(batch)
	}
	a := newApplier(g, keys, batch, s.leaseObserver)
	a.commandSource = call.commandSource
	a.responseBudget = call.responseBudget
	a.quotas.trackUsage(keys)
	keys.Resized = s.sizeObserver
	s.reportCompactions(g, keys)
	if recording {
		s.recordChanges(keys, commands)
	}

	done, err := a.entries(call.rest, s.opts.batchBytes)
	if err != nil {
		return s.abort(g, a, err)
	}
	pos := call.end
	if done < len(call.rest) {
		pos = positionAfter(s.Position(), call.rest[:done])
	}
	call.advance(done, a)

	// Recounting keys on disk would add reads that production does not have.
	if assert.Enabled() && !g.state.UsesDiskIndex() {
		a.quotas.assertUsage(keys)
	}
	tablesChanged, err := a.finishBatch(batch, pos)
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
		return s.checkApply(g, err)
	}
	s.upkeep.countBatch(batch)
	s.publish(g, a, &reached)
	return nil
}

// recordChanges makes keys record its changes for the observer. commands is their expected number.
func (s *Store) recordChanges(keys *mvcc.Writer, commands int) {
	keys.Record(commands)
	if s.observer.RecordingPrevious() {
		keys.RecordPrevious()
	}
}

// advance prepares the call for its next batch, after a has executed done entries.
func (c *applyCall) advance(done int, a *applier) {
	c.rest = c.rest[done:]
	c.expected = done
	c.commandSource = a.commandSource
	c.responseBudget = a.responseBudget
}

// finishBatch adds the changed tables, quotas, users and roles to the batch, and the position.
func (a *applier) finishBatch(
	batch pebbledb.Batch, pos group.Position,
) (tablesChanged bool, err error) {
	if err := a.Err(); err != nil {
		return false, err
	}
	tablesChanged, err = a.writeChanges(batch)
	if err != nil {
		return false, err
	}
	if err := a.quotas.write(batch); err != nil {
		return false, err
	}
	if err := a.writeAuth(batch); err != nil {
		return false, err
	}
	// The position is in the same batch as the changes (invariant R1).
	return tablesChanged, batch.Set([]byte(metaPosition), pos.Encode())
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
	// Sizes are powers of two, as are those to which Pebble grows a batch. A batch that needs more
	// than maxRetainedBatchBytes grows on demand.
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
		pos.Index = e.Index
		pos.Term = e.Term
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
	abortErr := a.Abort()
	return errors.Join(cause, abortErr)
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
