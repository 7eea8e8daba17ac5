package storage

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// maxRecordBytes limits the size of a record when reading. The largest records are command results.
const maxRecordBytes = replica.MaxCommandBytes

// maxPreallocBytes is the largest length prefix for which memory is allocated before the data is
// read.
const maxPreallocBytes = 64 << 10

// writeBytes writes a length-prefixed byte string. The writer's Flush reports errors.
func writeBytes(b *bufio.Writer, text []byte) {
	_, _ = b.Write(binary.AppendUvarint(nil, uint64(len(text))))
	_, _ = b.Write(text)
}

// byteReader is the input of readBytes.
type byteReader interface {
	io.Reader
	io.ByteReader
}

// readBytes reads a length-prefixed byte string.
func readBytes(b byteReader) ([]byte, error) {
	n, err := binary.ReadUvarint(b)
	if err != nil {
		return nil, err
	}
	if n > maxRecordBytes {
		return nil, fmt.Errorf("record of %d bytes exceeds the limit of %d", n, maxRecordBytes)
	}
	if n <= maxPreallocBytes {
		text := make([]byte, n)
		_, err = io.ReadFull(b, text)
		return text, err
	}
	var text bytes.Buffer // grow with the actual data, in case the length is corrupt
	if _, err = io.CopyN(&text, b, int64(n)); errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return text.Bytes(), err
}

// countingWriter counts the bytes written.
type countingWriter struct {
	to io.Writer
	n  int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.to.Write(b)
	c.n += int64(n)
	return n, err
}

// checksumReader computes the CRC-32C of the bytes read.
type checksumReader struct {
	from *bufio.Reader
	sum  uint32
}

func (s *checksumReader) Read(b []byte) (int, error) {
	n, err := s.from.Read(b)
	s.sum = crc32.Update(s.sum, castagnoli, b[:n])
	return n, err
}

func (s *checksumReader) ReadByte() (byte, error) {
	b, err := s.from.ReadByte()
	if err == nil {
		s.sum = crc32.Update(s.sum, castagnoli, []byte{b})
	}
	return b, err
}

// readHeader checks the start of a snapshot.
func (s *checksumReader) readHeader(want string, pos group.Position) error {
	magic := make([]byte, len(want))
	if _, err := io.ReadFull(s, magic); err != nil {
		return fmt.Errorf("%w: truncated header: %w", group.ErrMalformed, err)
	}
	if string(magic) != want {
		return fmt.Errorf("%w: snapshot starts with %q, expected %q: check that all members use "+
			"the same kind of state (InMemory, OnDisk or OnEngine), and whether the sender "+
			"runs a newer version", group.ErrMalformed, magic, want)
	}
	head, err := readBytes(s)
	if err != nil {
		return err
	}
	got, err := group.DecodePosition(head)
	if err != nil || got.Index != pos.Index || got.Term != pos.Term {
		return fmt.Errorf("%w: snapshot is at index %d, term %d, expected index %d, term %d (%v)",
			group.ErrMalformed, got.Index, got.Term, pos.Index, pos.Term, err)
	}
	return nil
}

// verify checks the checksum at the end of a snapshot.
func (s *checksumReader) verify() error {
	want := s.sum
	var trailer [4]byte
	if _, err := io.ReadFull(s, trailer[:]); err != nil {
		return fmt.Errorf("%w: truncated checksum: %w", group.ErrMalformed, err)
	}
	if sum := binary.BigEndian.Uint32(trailer[:]); sum != want {
		return fmt.Errorf("%w: checksum is %08x, expected %08x", group.ErrMalformed, sum, want)
	}
	return nil
}
