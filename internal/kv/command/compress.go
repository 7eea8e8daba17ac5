package command

import (
	"bytes"
	"encoding/binary"
	"sync"

	"github.com/klauspost/compress/s2"
	"google.golang.org/protobuf/encoding/protowire"
)

// A compressed command wraps a put or a transaction of single keys:
//
//	compressedTag | length of the rest | S2 block | head | tail | padding
//
// It is a protobuf message with one field. The block, the head and the tail each start with their
// length, as a uvarint. The wrapped command is the head, the content of the block, and the tail.
//
// If one value is most of the command, the block holds exactly that value, and the members store
// the block as it is. The value is then compressed once, instead of by every member whenever it
// writes an SSTable. Otherwise the block holds the whole command.
const compressedTag = "\xda\x7d" // field 2011, of type bytes

const (
	// MinCompressedBytes is the size of the smallest command that is worth compressing. The Raft
	// log is written in blocks of this size.
	MinCompressedBytes = 4 << 10
	// maxExpandedBytes limits the size of a wrapped command. Compressing a larger one would delay
	// the other requests of its connection.
	maxExpandedBytes = 128 << 10
	// maxExpansion limits the ratio of a wrapped command's size to that of the compressed command,
	// because the limits on queues, batches and Apply calls count the latter. Padding keeps a
	// command that compresses better within the limit.
	maxExpansion = 4
	// minSavingShare is the fraction of its size by which a command must shrink.
	minSavingShare = 8
	// maxFramingShare is the largest fraction of a command that the head and the tail may take.
	maxFramingShare = 8
)

var compressBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Compress returns the compressed form of a command, or the command itself if compression does not
// apply or saves too little. It overwrites command.
func Compress(command []byte) []byte {
	if len(command) > maxExpandedBytes || isCompressed(command) || !isCompressible(command) {
		return command
	}
	from, to := blockBounds(command)
	buffer := compressBuffers.Get().(*[]byte)
	defer compressBuffers.Put(buffer)
	body := s2.Encode((*buffer)[:cap(*buffer)], command[from:to])
	blockBytes := uint64(len(body))
	body = protowire.AppendBytes(protowire.AppendBytes(body, command[:from]), command[to:])
	*buffer = body
	size := max(protowire.SizeVarint(blockBytes)+len(body), len(command)/maxExpansion)
	if len(compressedTag)+protowire.SizeBytes(size) > len(command)-len(command)/minSavingShare {
		return command
	}
	b := binary.AppendUvarint(append(command[:0], compressedTag...), uint64(size))
	end := len(b) + size
	b = append(binary.AppendUvarint(b, blockBytes), body...)
	clear(b[len(b):end])
	return b[:end]
}

// blockBounds returns the part of a compressible command that goes into the block.
func blockBounds(command []byte) (from, to int) {
	p, _ := partsOf(command)
	put := p.wire
	if p.field == txnField {
		put = largestField(largestField(p.wire)) // an operation, and its request
	}
	value := largestField(put)
	if len(value) < len(command)-len(command)/maxFramingShare {
		return 0, len(command)
	}
	from = bytes.Index(command, value)
	return from, from + len(value)
}

// largestField returns the content of the longest length-delimited field of a message.
func largestField(message []byte) (largest []byte) {
	for f := (fields{rest: message}); f.next(); {
		if len(f.bytes) > len(largest) {
			largest = f.bytes
		}
	}
	return largest
}

// isCompressible reports whether a command may be wrapped. Code that looks for compactions, lease
// revocations or ranges in the Raft log therefore does not need to decompress anything.
func isCompressible(command []byte) bool {
	p, ok := partsOf(command)
	return ok && (p.field == putField || p.field == txnField && hasSingleKeys(p.wire))
}

func isCompressed(command []byte) bool {
	return len(command) >= len(compressedTag) &&
		string(command[:len(compressedTag)]) == compressedTag
}

// wrapper holds the parts of a compressed command.
type wrapper struct {
	block, head, tail []byte
	expandedBytes     int
}

// unwrap splits a compressed command. ok is false if the command is malformed or exceeds a limit.
func unwrap(command []byte) (w wrapper, ok bool) {
	body, n := protowire.ConsumeBytes(command[len(compressedTag):])
	if n != len(command)-len(compressedTag) {
		return w, false
	}
	var parts [3][]byte // those that are missing at the end are empty
	for i := 0; i < len(parts) && len(body) > 0; i++ {
		if parts[i], n = protowire.ConsumeBytes(body); n < 0 {
			return w, false
		}
		body = body[n:]
	}
	w = wrapper{block: parts[0], head: parts[1], tail: parts[2]}
	size, err := s2.DecodedLen(w.block)
	w.expandedBytes = len(w.head) + size + len(w.tail)
	return w, err == nil && w.expandedBytes <= min(maxExpandedBytes, maxExpansion*len(command))
}

// Block is the compressed part of a command.
type Block struct {
	// Compressed is in S2's block format, and aliases the command.
	Compressed []byte
	// Content is never modified or reused.
	Content []byte
}

// Expand returns the command that a compressed command wraps, in new memory. It returns any other
// command unchanged.
func Expand(command []byte) ([]byte, error) {
	command, _, err := expand(command)
	return command, err
}

func expand(command []byte) ([]byte, Block, error) {
	if !isCompressed(command) {
		return command, Block{}, nil
	}
	w, ok := unwrap(command)
	if !ok {
		return nil, Block{}, ErrInvalidRequest
	}
	expanded := make([]byte, w.expandedBytes)
	from, to := copy(expanded, w.head), len(expanded)-len(w.tail)
	copy(expanded[to:], w.tail)
	content, err := s2.Decode(expanded[from:to:to], w.block)
	if err != nil || !isCompressible(expanded) {
		return nil, Block{}, ErrInvalidRequest
	}
	return expanded, Block{Compressed: w.block, Content: content}, nil
}
