// Package raftlog implements the write-ahead log of a Raft member. It stores entries, the hard
// state and snapshot records in segment files. It provides the data for raft.Storage, except for
// the configuration and snapshot contents, which belong to the state machine.
//
// # Guarantees
//
// The numbers refer to docs/internals/invariants.md.
//
//   - Once Append with Sync returns nil, the data survives power loss. A crash can lose only a
//     suffix of the unsynced records.
//   - Term and vote are written atomically, in one record (R7).
//   - An entry replaces all entries at or above its index, even below the snapshot, and a snapshot
//     record takes effect at its position in the log (R5).
//   - A write or sync error is permanent (R6).
//   - An open log creates, recycles and removes its segments durably, one at a time (R4).
//
// # On-disk format
//
// A segment is a file named <seq>.log or <seq>.seg, where seq has 16 hexadecimal digits. It is
// either zero-filled or recycled, and is synced at its final size before it gets that name, so
// appends never change file metadata. Fixed-size integers are little-endian, and varints are as in
// binary.AppendUvarint.
//
// Segments get the second name with [Options.RenameSegments]. A *.log file with seq 0, the stub,
// then has only a header of a newer version, so that release 0.4.0 rejects the log.
//
// A segment consists of a header and a sequence of records:
//
//	+--------+------------+--------+-----+-------------+----------------------+
//	| header | checkpoint | record | ... | end or mark | zeros or stale bytes |
//	+--------+------------+--------+-----+-------------+----------------------+
//
// The header ends with the CRC-32C of its first 60 bytes:
//
//	0       8         12   16        24       32    40     48      60    64
//	+-------+---------+----+---------+--------+-----+------+-------+-----+
//	| magic | version | 64 | cluster | member | seq | size | zeros | crc |
//	+-------+---------+----+---------+--------+-----+------+-------+-----+
//
// Each record starts at a multiple of 8:
//
//	0     4     8      9     12         16     24
//	+-----+-----+------+-----+----------+------+---------+--------------+
//	| crc | len | type | sum | unsynced | boot | payload | zero padding |
//	+-----+-----+------+-----+----------+------+---------+--------------+
//
// Record checksums are seeded with the segment's salt, the CRC-32C of cluster, member and seq (8
// bytes each). Let C be the salt extended over the record's offset (8 bytes), len (4), type (1),
// three zero bytes, unsynced (4) and boot (8). Then sum is the low 24 bits of C, and crc is C
// extended over the payload and padding. A record from another log, segment or offset therefore
// fails verification. The boot number never decreases from one record to the next, which excludes
// records that an earlier boot left beyond the end of the log.
//
// The payloads consist of varints unless noted:
//
//	1  checkpoint  term, vote, commit; snapshot index, term; floor index, term;
//	               last index, term; lowest segment
//	2  entry       index, term, type (1 byte), data (remaining bytes)
//	3  hardstate   term, vote, commit
//	4  snapshot    index, term, keep (1 if the entries above index are retained)
//	5  truncate    index and term of the last truncated entry, lowest segment
//	6  boot        empty; the log was opened
//	7  mark        empty; all preceding bytes are synced (overwritten by the next write)
//	8  end         empty; the log continues in the next segment
//
// The floor is the entry just before the first one, set by the last snapshot or truncation. A
// checkpoint holds the log's entire state except the entries, so that earlier segments can be
// deleted. Replay starts from the checkpoint of the oldest segment, and every later checkpoint must
// match the state replayed so far.
//
// # Torn writes and corruption
//
// A record's unsynced field is the number of bytes immediately before it that were not known to be
// durable when it was written. Everything earlier in the segment was durable. A new segment is
// created only after the end record of its predecessor has been synced. When the log is briefly
// idle after a sync, a mark is written without syncing; see [Log.Mark].
//
// Open reads a segment up to the first offset X that holds no valid record. If a later segment
// exists and X does not follow an end record, the log is corrupt. In the last segment, Open
// searches beyond X for valid records. If any of them shows that X had been synced, the log is
// corrupt. Otherwise X lies in a torn, unsynced write, and the log ends there. Open reports
// corruption with the file and offset, and modifies nothing (R9).
//
// Corruption is therefore always detected in a header, a checkpoint, any segment but the last, and
// any write that was synced before a later write began. In the writes that the last sync made
// durable, it is detected if a mark follows them on disk, which is the case:
//
//   - after Close, which syncs the mark;
//   - after the process is killed, unless that happens between the sync and the mark;
//   - after power loss, if the log was idle long enough for the operating system to flush the mark.
//
// Two cases cannot be detected. Corruption of the writes of the last sync looks like a torn write
// if power failed before their mark reached the disk. The loss of whole files at the end of the log
// looks like a crash just before they were created, so the caller must compare the state machine's
// applied index with LastIndex.
//
// # Invariants
//
// The recovery rules above rely on the order of the writes. The log checks that order before it
// acts. A violation is a bug: it breaks the log like an I/O error, and wraps assert.ErrBroken.
//
//   - Records leave space for an end record, so a segment never grows.
//   - A segment is created only after all of its predecessor is durable.
//   - A mark is written only after everything before it is durable.
//   - A segment is removed only after the truncate record that releases it is durable.
//   - The lowest needed segment never decreases.
//
// Tests and simulations also check the index in memory:
//
//   - Its entries follow the floor without a gap, and lie at ascending positions in live segments.
//   - The cache is a suffix of those entries.
//   - A checkpoint in the middle of an Append describes the state that the records before it give.
//
// Open never asserts anything about the bytes that it reads. Those are either valid, torn or
// corrupt.
//
// # Concurrency
//
// The package starts no goroutines and reads no clock other than Options.Now. Append, Prepare,
// Mark, TruncateBelow and Close must be called from a single goroutine. All other methods may be
// called concurrently at any time. Readers see a batch once it is written and, if requested,
// synced. They never wait for a write or a sync.
//
// The lock order is Log.filesMu, then Log.viewMu. A read from disk holds filesMu, so that no
// segment is closed or renamed meanwhile. No I/O happens while viewMu is held.
//
// The package does not lock the directory, interpret configurations or snapshot contents, or decide
// when to truncate.
package raftlog
