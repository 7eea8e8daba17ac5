package transport

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// These are the frames of a snapshot stream. Integers are big-endian, with their size in bytes in
// parentheses. A sum is the CRC-32C of all snapshot bytes up to a given point.
//
// From the sender:
//
//	4  open   version=1 (1), boot (8), number (8), first (8), MsgSnap as a message frame,
//	          CRC-32C of the preceding bytes (4)
//	5  chunk  chunk number (8), sum including this chunk (4), data
//	6  end    number of chunks (8), sum (4)
//	7  abort  no payload
//
// From the receiver:
//
//	8  ack    next (8), sum before next (4)
//	9  done   no payload; the snapshot has been installed
//
// An ack confirms all chunks before next. The first ack is the response to the open frame.
// Together, boot and number identify a transfer across streams. first is the lowest chunk that the
// sender can still send, because it discards acknowledged chunks.
const (
	frameSnapshotOpen  byte = 4
	frameSnapshotChunk byte = 5
	frameSnapshotEnd   byte = 6
	frameSnapshotAbort byte = 7
	frameSnapshotAck   byte = 8
	frameSnapshotDone  byte = 9

	snapshotVersion     byte = 1
	snapshotHeaderBytes      = 2 + 3*8
	chunkMarkBytes           = 1 + 8 + 4
	chunkDataOffset          = chunkMarkBytes // offset of a chunk's data
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// snapshotID identifies a snapshot transfer by the sender's random boot ID and a sequence number.
type snapshotID struct{ boot, number uint64 }

func (id snapshotID) String() string { return fmt.Sprintf("%x-%d", id.boot, id.number) }

// snapshotHeader is the content of the frame that opens a snapshot stream.
type snapshotHeader struct {
	id      snapshotID
	first   uint64
	message *raftpb.Message // MsgSnap with the snapshot's metadata
}

func (o snapshotHeader) encode() ([]byte, error) {
	b := []byte{frameSnapshotOpen, snapshotVersion}
	for _, n := range []uint64{o.id.boot, o.id.number, o.first} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	b, err := appendFrame(b, []*raftpb.Message{o.message})
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), err
}

// decodeSnapshotHeader decodes a frame written by encode. Its errors wrap group.ErrMalformed.
func decodeSnapshotHeader(b []byte) (snapshotHeader, error) {
	bad := func(format string, args ...any) (snapshotHeader, error) {
		return snapshotHeader{}, fmt.Errorf("snapshot stream header: %w: %s", group.ErrMalformed,
			fmt.Sprintf(format, args...))
	}
	switch {
	case len(b) < 2 || b[0] != frameSnapshotOpen:
		return bad("expected frame type %d", frameSnapshotOpen)
	case b[1] != snapshotVersion:
		return bad("got version %d, expected %d: run the same version on all members", b[1],
			snapshotVersion)
	case len(b) < snapshotHeaderBytes+4:
		return bad("too short (%d bytes)", len(b))
	}
	body, sum := b[:len(b)-4], binary.BigEndian.Uint32(b[len(b)-4:])
	if want := crc32.Checksum(body, castagnoli); sum != want {
		return bad("checksum is %08x, expected %08x", sum, want)
	}
	msgs, err := decodeFrame(body[snapshotHeaderBytes:])
	if err != nil {
		return snapshotHeader{}, err
	}
	if len(msgs) != 1 || msgs[0].GetType() != raftpb.MsgSnap || msgs[0].GetSnapshot() == nil {
		return bad("got %d messages, expected one MsgSnap", len(msgs))
	}
	number := func(i int) uint64 { return binary.BigEndian.Uint64(b[2+8*i:]) }
	return snapshotHeader{id: snapshotID{number(0), number(1)}, first: number(2), message: msgs[0]},
		nil
}

// chunkMark is a position in a snapshot: a chunk number and the running checksum at that point.
type chunkMark struct {
	chunk uint64
	sum   uint32
}

// put writes the frame type and the mark into the first chunkMarkBytes of frame.
func (m chunkMark) put(kind byte, frame []byte) {
	frame[0] = kind
	binary.BigEndian.PutUint64(frame[1:], m.chunk)
	binary.BigEndian.PutUint32(frame[9:], m.sum)
}

func (m chunkMark) encode(kind byte) []byte {
	b := make([]byte, chunkMarkBytes)
	m.put(kind, b)
	return b
}

// decodeSnapshotFrame decodes any frame after the header. It returns the frame type, the mark if
// that type has one, and a chunk's data, which aliases b. Its errors wrap group.ErrMalformed.
func decodeSnapshotFrame(b []byte) (kind byte, mark chunkMark, data []byte, err error) {
	bad := func() (byte, chunkMark, []byte, error) {
		return 0, chunkMark{}, nil, fmt.Errorf(
			"snapshot frame: %w: invalid type or length (%d bytes)",
			group.ErrMalformed, len(b))
	}
	if len(b) == 0 {
		return bad()
	}
	switch b[0] {
	case frameSnapshotAbort, frameSnapshotDone:
		if len(b) != 1 {
			return bad()
		}
		return b[0], mark, nil, nil
	case frameSnapshotChunk, frameSnapshotEnd, frameSnapshotAck:
		if len(b) < chunkMarkBytes || (b[0] == frameSnapshotChunk) != (len(b) > chunkMarkBytes) ||
			len(b) > chunkMarkBytes+maxChunkBytes {
			return bad()
		}
		mark = chunkMark{chunk: binary.BigEndian.Uint64(b[1:]), sum: binary.BigEndian.Uint32(b[9:])}
		return b[0], mark, b[chunkDataOffset:], nil
	}
	return bad()
}
