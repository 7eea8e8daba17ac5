// Package core implements one member of a Raft group as a deterministic state machine: events go
// in, and effects come out.
//
// It has three parts. Each must be called by one goroutine at a time.
//
//   - [Core] is the protocol. Step consumes events, such as ticks, messages, proposals, reads and
//     completed writes, and returns effects: entries to append or apply, messages to send, and
//     confirmed reads. It wraps go.etcd.io/raft/v3 with AsyncStorageWrites.
//   - [LogWriter] makes appends durable, installs snapshots, and releases the messages that were
//     waiting for those writes.
//   - [Applier] passes committed entries to the state machine and skips duplicate batches.
//
// Package internal/raft/driver drives these parts, both for replica.Member and for the
// deterministic simulator. This package therefore has no goroutines, clocks, files or sockets. Time
// is measured in ticks, and the only randomness is what Raft draws from crypto/rand.Reader.
// Invariant numbers such as R3 refer to docs/internals/invariants.md.
//
// # Proposals
//
// A member has one batch of commands in flight, or several if Config.Pipelining allows it (see
// [Core.CanPropose]). A batch that a follower forwards can be lost, so the Core proposes the same
// batch again when the term changes or a later batch overtakes it. After an election timeout
// without progress, it repeats only the last batch. A copy omits withdrawn commands, and the leader
// drops a copy that arrives too late; see [Withdraw] and [ForwardTimeouts].
//
// The Applier skips any batch for which group.Position.Seen is true, and a pipelined batch whose
// predecessor is missing. Retries therefore never apply a command twice, and each member's batches
// are applied in order (R31). A follower may commit its batches ahead of the leader; see
// [MsgDurable].
//
//	Propose ── leader known ──> appended or forwarded ── applied ──> done
//	        ^                             │
//	        └─────────────────────────────┘
//	        term changed, or the batch may have been lost
//
// # Linearizable reads
//
// Reads are batched like proposals, and several may be in flight (see [Core.CanRead]). Each attempt
// uses a new ID (R12), and a leader serves none until it has committed an entry in its term (R13).
// The leader responds once a quorum has confirmed its leadership, or immediately if it and the
// requesting follower form a quorum (R14). The read may be served once the state machine has
// applied the returned index.
//
// # Failover
//
// A [PeerDown] event for the leader starts an election without waiting for the timeout (R34). The
// survivors agree on one candidate during the pre-vote; see failover.go.
//
// # Witness
//
// A witness is a voter that stores one small record instead of a log. The Core responds in its
// name, and reads and writes the record through [WitnessCall] and [WitnessResult]; see witness.go.
//
// # Raft's log
//
// Writes are asynchronous, so the stored log can differ from Raft's. Every question of the Core
// about the log goes to logView (R38). docs/internals/raft-extensions.md lists everything that this
// package adds to Raft, and package lab/sim/explore checks it.
//
// # Assertions
//
// These invariants are checked in every build: the log covers the commit index and connects to the
// state machine's position (R3), entries are applied without gaps, and the Applier and Raft compute
// the same configuration. Tests and simulations also check after each step that the term, the
// commit index and the applied index never fall, and that only committed entries are applied.
package core
