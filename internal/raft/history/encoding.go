package history

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"

	"github.com/kvorum/kvorum/internal/util/wire"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// File is the name of the file, in the directory of the Raft log, that holds its History.
	File = "history"

	version = 1
	// MaxEncodedBytes is an upper bound for the result of Encode.
	MaxEncodedBytes = (MaxEpochs + 1) * 4 * binary.MaxVarintLen64
)

// castagnoli builds its table at the first call, so that a client starts without that work.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// Encode returns h as it is stored and sent. All numbers but the CRC-32C are unsigned varints. The
// term and the first index of an epoch are relative to the term and the last index of its
// predecessor.
//
//	version=1 | boot | committed | n | (term | first | last - first | ID) * n | CRC-32C
func (h History) Encode() []byte {
	b := binary.AppendUvarint([]byte{version}, h.Boot)
	b = binary.AppendUvarint(b, uint64(h.Committed))
	b = binary.AppendUvarint(b, uint64(len(h.Epochs)))
	var before Epoch
	for _, e := range h.Epochs {
		b = binary.AppendUvarint(b, uint64(e.Term-before.Term))
		b = binary.AppendUvarint(b, uint64(e.First-before.Last))
		b = binary.AppendUvarint(b, uint64(e.Last-e.First))
		b = binary.AppendUvarint(b, e.ID)
		before = e
	}
	return appendChecksum(b)
}

func appendChecksum(b []byte) []byte {
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli()))
}

// Decode decodes the result of Encode. Errors wrap group.ErrMalformed.
func Decode(b []byte) (h History, err error) {
	n := len(b) - crc32.Size
	if n < 1 || b[0] != version ||
		crc32.Checksum(b[:n], castagnoli()) != binary.BigEndian.Uint32(b[n:]) {
		return h, fmt.Errorf("%w history: unknown version or wrong checksum", group.ErrMalformed)
	}
	d := wire.Decoder{Rest: b[1:n]}
	h.Boot, h.Committed = d.Uint(), group.Index(d.Uint())
	var e Epoch
	for range d.Count(MaxEpochs) {
		e.Term += group.Term(d.Uint())
		e.First = e.Last + group.Index(d.Uint())
		e.Last = e.First + group.Index(d.Uint())
		e.ID = d.Uint()
		h.Epochs = append(h.Epochs, e)
	}
	if !d.Done() || !h.isOrdered() {
		return History{}, fmt.Errorf("%w history: truncated or out of order", group.ErrMalformed)
	}
	return h, nil
}

// MarshalJSON encodes h as a Base64 string.
func (h History) MarshalJSON() ([]byte, error) { return json.Marshal(h.Encode()) }

// UnmarshalJSON decodes the result of MarshalJSON.
func (h *History) UnmarshalJSON(text []byte) (err error) {
	var b []byte
	if err = json.Unmarshal(text, &b); err == nil {
		*h, err = Decode(b)
	}
	return err
}
