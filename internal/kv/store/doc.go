// Package store implements the replicated state machine. It keeps all data in one Pebble database.
// Pebble's write-ahead log is disabled, because the Raft log serves that purpose.
//
// Store implements group.StateMachine. A command is an encoded etcdserverpb.InternalRaftRequest,
// and applying it yields a Result. All changes of an entry are written in one Pebble batch,
// together with the applied index (invariant R1). After a crash, the database therefore reflects
// some prefix of the Raft log, and the rest is replayed. No command can fail halfway: each is
// checked before its first write, and a rejection is returned as an error in its Result (R10).
//
// apply.go divides entries into batches, execute.go checks and dispatches their commands, and
// tables.go lists the replicated tables.
//
// # Directory layout
//
//	CURRENT      names the active db- directory; replaced by an atomic rename
//	STAGED       names the db- directory that holds a complete, verified snapshot
//	             from another member, and gives the snapshot's index and term
//	db-000001/   a Pebble database, and a copy of its metadata
//	corrupt-*/   a corrupt database that has been replaced; see damage.go
//
// # Goroutines
//
// Between Open and Close, pruner.run deletes compacted revisions and indexer.run writes key
// summaries. With Options.Deterministic, neither is started and Apply does their work in steps.
// upkeep.run runs if Options.OnDamage is set. Pebble runs its own goroutines.
package store
