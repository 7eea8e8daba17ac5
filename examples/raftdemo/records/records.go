package records

import (
	"encoding/binary"
	"fmt"
	"iter"
	"strconv"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
	"github.com/kvorum/kvorum/host"
)

// maxKey makes a file of a terabyte, which is mostly holes.
const maxKey = 1<<30 - 1

var countKey, entryKey = []byte("n"), []byte("e")

// Position is where a command is among all. It is zero before the first.
type Position struct {
	// Index is that of its entry in the replicated log.
	Index uint64
	// Nth is its place in that entry, and Count among all commands, both from 1.
	Nth, Count uint64
}

// Change is a command for a record.
type Change struct {
	command.Command
	// Record is the number that the key stands for.
	Record uint64
}

// Parse reads a pb.Command of the entry at an index, which becomes its ID. It fails for
// what the state refuses.
func Parse(data []byte, at host.Index) (Change, error) {
	c, err := command.Parse(data)
	if err != nil {
		return Change{}, err
	}
	c.ID = uint64(at)
	n, err := ParseKey(c.Key)
	return Change{c, n}, err
}

// ParseKey returns the number of a record, and fails for a key that is none.
func ParseKey(text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n > maxKey {
		return 0, fmt.Errorf("key %.40q is no number from 0 to %d", text, maxKey)
	}
	return n, nil
}

// Apply carries out a change, and returns where it is. A get is only counted.
func Apply(b *host.Batch, c Change) Position {
	at := Newest(&b.Reader)
	if at.Index != c.ID {
		at.Index, at.Nth = c.ID, 0
		entry := binary.BigEndian.AppendUint64(nil, c.ID)
		b.Set(entryKey, binary.BigEndian.AppendUint64(entry, at.Count))
	}
	at.Nth++
	at.Count++
	b.Set(countKey, binary.BigEndian.AppendUint64(nil, at.Count))
	switch c.Op {
	case command.Set:
		b.Set(recordKey(c.Record), []byte(c.Value))
	case command.Delete:
		b.Delete(recordKey(c.Record))
	}
	return at
}

// Newest is where the last command is that a state has applied.
func Newest(r *host.Reader) Position {
	at := Position{Count: Count(r)}
	if e := r.Get(entryKey); len(e) == 16 {
		at.Index, at.Nth = number(e[:8]), at.Count-number(e[8:])
	}
	return at
}

// Count is how many commands a state has applied.
func Count(r *host.Reader) uint64 { return number(r.Get(countKey)) }

// Get returns a record, nil if there is none.
func Get(r *host.Reader, n uint64) []byte { return r.Get(recordKey(n)) }

// All yields the records by rising number. Each is valid until the next.
func All(r *host.Reader) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		for key, value := range r.Scan([]byte("r"), []byte("s")) {
			if !yield(number(key[1:]), value) {
				return
			}
		}
	}
}

func recordKey(n uint64) []byte { return binary.BigEndian.AppendUint64([]byte("r"), n) }

// number reads 8 bytes, 0 if they are not there.
func number(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}
