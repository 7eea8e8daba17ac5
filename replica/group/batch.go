package group

import (
	"encoding/binary"
	"fmt"

	"github.com/kvorum/kvorum/internal/util/wire"
)

const (
	batchVersion          = 1
	pipelinedBatchVersion = 2
	// barrierBit is set in the version byte of a batch that has a command with the prefix Barrier.
	barrierBit = 0x80
)

// Barrier is a reserved command prefix. Release 8451e20 cannot decode a batch in which a command
// begins with it, and stops at that entry. A state machine uses it for the command that enables
// behavior which a member of that release would apply differently. Barrier is a well-formed
// protobuf field (number 2047), so it can precede a protobuf message.
const Barrier = "\xfa\x7f\x12kvorum-barrier\x9d\x41\xe7\x0c"

// MaxBatchCommands is the maximum number of commands that DecodeBatch accepts in a batch.
const MaxBatchCommands = 1 << 20

// Batch is the payload of one log entry: the commands that a member received since it proposed its
// previous batch.
type Batch struct {
	Origin   Origin
	Commands [][]byte
	// Pipelined is set if the proposer's previous batch was still in flight. Such a batch is
	// applied only if Position.IsNext is true. Release 8451e20 cannot decode it.
	Pipelined bool
}

// Encode returns the batch as the data of a log entry. The version is one byte: 2 for a pipelined
// batch, and otherwise 1. All other numbers are unsigned varints:
//
//	version | member | boot | seq | n | (length | bytes) * n
func (b Batch) Encode() []byte {
	size := 1 + 4*binary.MaxVarintLen64
	version := byte(batchVersion)
	if b.Pipelined {
		version = pipelinedBatchVersion
	}
	for _, c := range b.Commands {
		size += binary.MaxVarintLen32 + len(c)
		if len(c) >= len(Barrier) && string(c[:len(Barrier)]) == Barrier {
			version |= barrierBit
		}
	}
	out := make([]byte, 0, size)
	out = append(out, version)
	out = binary.AppendUvarint(out, uint64(b.Origin.Member))
	out = binary.AppendUvarint(out, b.Origin.Boot)
	out = binary.AppendUvarint(out, b.Origin.Seq)
	out = binary.AppendUvarint(out, uint64(len(b.Commands)))
	for _, c := range b.Commands {
		out = binary.AppendUvarint(out, uint64(len(c)))
		out = append(out, c...)
	}
	return out
}

// DecodeBatch decodes the output of Encode. The commands alias data. Errors wrap ErrMalformed.
func DecodeBatch(data []byte) (Batch, error) {
	var b Batch
	if versionOf(data) == 0 {
		return b, fmt.Errorf("batch: %w: expected version %d or %d in the first of %d bytes",
			ErrMalformed, batchVersion, pipelinedBatchVersion, len(data))
	}
	b.Pipelined = versionOf(data) == pipelinedBatchVersion
	d := wire.Decoder{Rest: data[1:]}
	b.Origin.Member = MemberID(d.Uint())
	b.Origin.Boot = d.Uint()
	b.Origin.Seq = d.Uint()
	n := d.Count(min(MaxBatchCommands, uint64(len(d.Rest))))
	if n > 0 {
		b.Commands = make([][]byte, n)
		for i := range b.Commands {
			b.Commands[i] = d.Bytes()
		}
	}
	if err := finish(d); err != nil {
		return Batch{}, fmt.Errorf("batch: %w", err)
	}
	return b, nil
}

// BatchHeader decodes a batch up to its commands, and reports whether it succeeded.
func BatchHeader(data []byte) (b Batch, ok bool) {
	if versionOf(data) == 0 {
		return b, false
	}
	b.Pipelined = versionOf(data) == pipelinedBatchVersion
	d := wire.Decoder{Rest: data[1:]}
	b.Origin = Origin{Member: MemberID(d.Uint()), Boot: d.Uint(), Seq: d.Uint()}
	return b, len(d.Rest) > 0 // the number of commands follows
}

// Proposer returns the member that proposed an encoded batch, without decoding the rest. It returns
// zero if data is not a batch.
func Proposer(data []byte) MemberID {
	if versionOf(data) == 0 {
		return 0
	}
	id, _ := binary.Uvarint(data[1:])
	return MemberID(id)
}

// versionOf returns the version of an encoded batch, or 0 if it is unknown.
func versionOf(data []byte) byte {
	if len(data) == 0 || data[0]&^barrierBit > pipelinedBatchVersion {
		return 0
	}
	return data[0] &^ barrierBit
}
