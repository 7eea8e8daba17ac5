package archive

import (
	"encoding/binary"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/wire"
	"github.com/kvorum/kvorum/replica/group"
)

// The body of a log object is a sequence of records. All numbers are unsigned varints.
//
//	1 | index | term | type | length of data | data    an entry
//	2 | index | label | time in Unix milliseconds      a mark
//
// Entries are contiguous. A mark directly follows the entry that it refers to.
const (
	recordEntry = 1
	recordMark  = 2

	// maxRecordOverhead is the maximum size of an entry and its mark, excluding the entry's data.
	maxRecordOverhead = 2 + 7*binary.MaxVarintLen64
)

func appendEntry(b []byte, e *raftpb.Entry) []byte {
	b = append(b, recordEntry)
	b = binary.AppendUvarint(b, e.GetIndex())
	b = binary.AppendUvarint(b, e.GetTerm())
	b = binary.AppendUvarint(b, uint64(e.GetType()))
	b = binary.AppendUvarint(b, uint64(len(e.GetData())))
	return append(b, e.GetData()...)
}

func appendMark(b []byte, m Mark) []byte {
	b = append(b, recordMark)
	b = binary.AppendUvarint(b, uint64(m.Index))
	b = binary.AppendUvarint(b, m.Label)
	return binary.AppendUvarint(b, uint64(m.Time.UnixMilli()))
}

// logContent is the decoded body of a log object.
type logContent struct {
	entries []*raftpb.Entry
	marks   []Mark
}

// decodeLog decodes the body of a log object. The entries alias b.
func decodeLog(b []byte) (s logContent, err error) {
	d := wire.Decoder{Rest: b}
	for len(d.Rest) > 0 && !d.Bad {
		kind := d.Rest[0]
		d.Rest = d.Rest[1:]
		last := uint64(0)
		if n := len(s.entries); n > 0 {
			last = s.entries[n-1].GetIndex()
		}
		switch kind {
		case recordEntry:
			e := &raftpb.Entry{Index: new(d.Uint()), Term: new(d.Uint())}
			if t := raftpb.EntryType(d.Uint()); t != raftpb.EntryNormal {
				e.Type = t.Enum()
			}
			e.Data = d.Bytes()
			if last != 0 && e.GetIndex() != last+1 {
				return s, fmt.Errorf("entry %d follows entry %d", e.GetIndex(), last)
			}
			s.entries = append(s.entries, e)
		case recordMark:
			m := Mark{
				Index: group.Index(d.Uint()), Label: d.Uint(),
				Time: time.UnixMilli(int64(d.Uint())).UTC(),
			}
			if uint64(m.Index) != last {
				return s, fmt.Errorf("mark for entry %d follows entry %d", m.Index, last)
			}
			s.marks = append(s.marks, m)
		default:
			return s, fmt.Errorf("unknown record type %d", kind)
		}
	}
	if d.Bad {
		return s, fmt.Errorf("truncated record after %d entries", len(s.entries))
	}
	return s, nil
}
