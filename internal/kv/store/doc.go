// Package store implements the replicated state machine. It keeps all data in one Pebble database.
// Pebble's write-ahead log is disabled, because the Raft log serves that purpose.
//
// Store implements group.StateMachine. A command is an encoded etcdserverpb.InternalRaftRequest,
// and applying it yields a Result. Package mvcc stores the keys. This package adds the other
// replicated state, and owns the files.
//
//	applying    apply.go divides entries into batches, execute.go checks and dispatches their
//	            commands, publish.go makes a batch visible, and tables.go lists the tables
//	reading     read.go, and generation.go for the references that keep a database open
//	snapshots   snapshot.go sends, stage.go receives, and install.go switches the database
//	corruption  damage.go has its consequences; scrub.go, recheck.go and salvage.go the remedies
//
// # Directory layout
//
//	CURRENT      names the active db- directory; replaced by an atomic rename
//	STAGED       names the db- directory that holds a complete, verified snapshot
//	             from another member, and gives the snapshot's index and term
//	db-000001/   a Pebble database, and a copy of its metadata
//	corrupt-*/   a corrupt database that has been replaced; see keepcorrupt.go
//
// # Invariants
//
// The functions in parentheses assert an invariant; see package assert. Corruption is never
// reported as a broken invariant, because it can be repaired.
//
//   - All changes of an entry are in one Pebble batch, together with the position (R1). After a
//     crash, the database therefore reflects a prefix of the Raft log, and the rest is replayed.
//   - Apply never moves the position back (Store.applyBatch). DurableIndex reports only what is in
//     a flushed table, so the Raft log keeps everything that a crash can lose (R3).
//   - The stored result of a command depends only on the command and the replicated state (R10).
//     A new result needs a feature level. Only the response may depend on the member.
//   - A command is checked before its first write, so a rejected one changes nothing
//     (applier.endCommand). Any later error is local, and stops this member from applying.
//   - A transaction runs exactly the branches that were selected and checked (checkConsumed).
//   - A lease is removed after its last key (leaseWriter.remove). The usage of a quota is that of
//     its keys (quotaTable.assertUsage).
//   - Members, alarms and quotas are sorted (MemberTable.assertSorted, alarmTable.write,
//     quotaTable.setRows). Published tables and users are immutable.
//   - The position is published last, so a reader that has waited for an index sees its effects.
//   - A pointer file is written only after the database that it names is complete and durable. The
//     staged database is not the current one, and is at the index in STAGED (Store.replace,
//     Store.switchTo).
//   - A database stays open while a reference to it is held, and each reference is released once
//     (database.release).
//   - After a failed Apply, no read returns keys until the database is replaced.
//
// # Goroutines
//
// The apply goroutine is the caller of Apply, ApplyQuick, Install or Repair; there is one at a
// time. Reads, View and Stage may run on any goroutine. The store starts these:
//
//	pruner.run           deletes compacted revisions; woken by a compaction
//	indexer.run          writes key summaries and the disk index; woken when either is due
//	upkeep.run           copies the metadata and starts flushes; only with Options.OnDamage
//	pruner.compactFiles  runs one compaction of Pebble, as does pruner.reclaimWaste
//
// Close stops them and waits. With Options.Deterministic, the first three are not started, and
// Apply takes the steps of the pruner and the indexer. Close does not wait for reads, or for the
// goroutine that fetches Pebble's metrics; the last reference closes the database. Pebble's own
// goroutines call the diskMonitor and the file systems that wrap Options.FS.
//
// # Lock order
//
// A goroutine may take a lock only while it holds none from the same or a later line:
//
//  1. stager.staging, upkeep.copyingMetadata, generation.durableMu
//  2. the locks of mvcc.State, of which an mvcc.Writer holds one until it ends
//  3. database.mu, and the locks of lease.Table, openDatabases, checkpoints, quotaTable,
//     rejectionLog, pacer and blockCache
package store
