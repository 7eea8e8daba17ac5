package raftlog

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// This file encodes the payload of each record type; doc.go lists the fields. A decoder returns
// false for a payload that is truncated or has extra bytes.

const (
	// maxControlPayloadBytes bounds the payload of a hardstate, snapshot or truncate record. Each
	// has at most three varints, and is padded to a multiple of recordAlign.
	maxControlPayloadBytes = 32
	// maxEntryHeaderBytes is the maximum overhead that appendEntry adds to an entry's data.
	maxEntryHeaderBytes = 2*binary.MaxVarintLen64 + 1
	maxEntryDataBytes   = maxPayloadBytes - maxEntryHeaderBytes
)

// hardState is Raft's term, vote and commit index. They are always written as one record (invariant
// R7).
type hardState struct {
	term, vote, commit uint64
}

// entryID identifies an entry in the Raft log.
type entryID struct {
	index, term uint64
}

// checkpoint is the log's entire state except the entries. Each segment starts with one, so that
// older segments can be deleted.
type checkpoint struct {
	hard     hardState
	snapshot entryID // the last snapshot record
	floor    entryID // the entry before the first one
	last     entryID // equals floor in a log without entries
	lowSeq   uint64  // the oldest segment that still belongs to the log
}

func (c checkpoint) append(b []byte) []byte {
	for _, n := range [...]uint64{
		c.hard.term, c.hard.vote, c.hard.commit, c.snapshot.index, c.snapshot.term,
		c.floor.index, c.floor.term, c.last.index, c.last.term, c.lowSeq,
	} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func decodeCheckpoint(b []byte) (checkpoint, bool) {
	d := wire.Decoder{Rest: b}
	var c checkpoint
	c.hard = hardState{d.Uint(), d.Uint(), d.Uint()}
	c.snapshot = entryID{d.Uint(), d.Uint()}
	c.floor = entryID{d.Uint(), d.Uint()}
	c.last = entryID{d.Uint(), d.Uint()}
	c.lowSeq = d.Uint()
	return c, d.Done()
}

func (h hardState) append(b []byte) []byte {
	b = binary.AppendUvarint(b, h.term)
	b = binary.AppendUvarint(b, h.vote)
	return binary.AppendUvarint(b, h.commit)
}

func decodeHardState(b []byte) (hardState, bool) {
	d := wire.Decoder{Rest: b}
	h := hardState{d.Uint(), d.Uint(), d.Uint()}
	return h, d.Done()
}

// snapshotRecord is the payload of a snapshot record. keep is set if the log contained the
// snapshot's entry, so the entries above it are retained. It is stored because a replay that starts
// in a later segment could not recompute it.
type snapshotRecord struct {
	at   entryID
	keep bool
}

// drops reports whether the snapshot removes the entry at index, which must not be its own.
func (s snapshotRecord) drops(index uint64) bool { return index < s.at.index || !s.keep }

func (s snapshotRecord) append(b []byte) []byte {
	b = binary.AppendUvarint(b, s.at.index)
	b = binary.AppendUvarint(b, s.at.term)
	if s.keep {
		return append(b, 1)
	}
	return append(b, 0)
}

func decodeSnapshot(b []byte) (snapshotRecord, bool) {
	d := wire.Decoder{Rest: b}
	s := snapshotRecord{at: entryID{d.Uint(), d.Uint()}}
	keep := d.Uint()
	s.keep = keep == 1
	return s, d.Done() && keep <= 1
}

// truncation is the payload of a truncate record. It discards the entries up to and including floor
// and the segments below lowSeq.
type truncation struct {
	floor  entryID
	lowSeq uint64
}

func (t truncation) append(b []byte) []byte {
	b = binary.AppendUvarint(b, t.floor.index)
	b = binary.AppendUvarint(b, t.floor.term)
	return binary.AppendUvarint(b, t.lowSeq)
}

func decodeTruncation(b []byte) (truncation, bool) {
	d := wire.Decoder{Rest: b}
	t := truncation{floor: entryID{d.Uint(), d.Uint()}}
	t.lowSeq = d.Uint()
	return t, d.Done()
}

func appendEntry(b []byte, e *raftpb.Entry) []byte {
	b = binary.AppendUvarint(b, e.GetIndex())
	b = binary.AppendUvarint(b, e.GetTerm())
	b = append(b, byte(e.GetType()))
	return append(b, e.GetData()...)
}

// entryHead is a decoded entry payload. data aliases the payload.
type entryHead struct {
	entryID
	typ  byte
	data []byte
}

func decodeEntry(b []byte) (entryHead, bool) {
	d := wire.Decoder{Rest: b}
	h := entryHead{entryID: entryID{d.Uint(), d.Uint()}}
	// The type byte must follow, and Raft has no entry 0.
	if d.Bad || len(d.Rest) == 0 || h.index == 0 {
		return entryHead{}, false
	}
	h.typ = d.Rest[0]
	h.data = d.Rest[1:]
	return h, true
}

// storedEntry is an entry together with the values that its pointer fields refer to, which saves
// allocations.
type storedEntry struct {
	raftpb.Entry
	at  entryID
	typ raftpb.EntryType
}

// set fills s from h and returns the entry, which shares h.data.
func (s *storedEntry) set(h entryHead) *raftpb.Entry {
	s.at = h.entryID
	s.typ = raftpb.EntryType(h.typ)
	s.Index = &s.at.index
	s.Term = &s.at.term
	// The record does not distinguish an unset field from its zero value, so both stay unset.
	if s.typ != raftpb.EntryNormal {
		s.Type = &s.typ
	}
	if len(h.data) > 0 {
		s.Data = slices.Clip(h.data) // an append must not overwrite the next record in the buffer
	}
	return &s.Entry
}
