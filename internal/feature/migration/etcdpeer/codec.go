package etcdpeer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/assert"
)

const (
	// minMessageLimit is the size limit of a message, unless large requests require a higher one.
	minMessageLimit = 64 << 20
	// maxEntries limits the entries in one message. etcd's limit of 1 MiB allows fewer.
	maxEntries = 1 << 18
	// growBytes is how much is allocated before any data of a message has arrived.
	growBytes = 64 << 10
	// lengthBytes is the size of the big-endian length that precedes a message.
	lengthBytes = 8
)

// errMalformed is wrapped by errors for data that etcd could not have sent.
var errMalformed = errors.New("malformed peer message")

// streamType is the name of a stream in its URL path.
type streamType string

const (
	// messageStream carries length-prefixed messages of any type.
	messageStream streamType = "message"
	// appendStream carries only MsgApp, in the encoding that etcd calls msgappv2.
	appendStream streamType = "msgapp"
)

// Each frame of an appendStream starts with one of these bytes.
const (
	frameHeartbeat byte = iota
	frameEntries        // entry count, length-prefixed entries, commit index
	frameMessage        // a length-prefixed MsgApp
)

// heartbeat returns the link heartbeat, which keeps an idle stream from timing out.
func (s streamType) heartbeat() []byte {
	if s == appendStream {
		return []byte{frameHeartbeat}
	}
	return mustEncode(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()})
}

// mustEncode returns a message with its length prefix. A Raft message has no field that can fail to
// encode.
func mustEncode(m *raftpb.Message) []byte {
	b := assert.Must(proto.MarshalOptions{}.MarshalAppend(make([]byte, lengthBytes), m))
	binary.BigEndian.PutUint64(b, uint64(len(b)-lengthBytes))
	return b
}

// decoder reads the messages of one stream.
type decoder struct {
	from       io.Reader
	stream     streamType
	limitBytes int
	self, peer uint64
	// term and index identify the last entry on an appendStream. A frameEntries continues from it.
	term, index uint64
}

// next returns the next message, or nil for a link heartbeat.
func (d *decoder) next() (*raftpb.Message, error) {
	if d.stream == messageStream {
		m, err := d.message()
		if err == nil && m.GetType() == raftpb.MsgHeartbeat && m.GetFrom() == 0 && m.GetTo() == 0 {
			return nil, nil
		}
		return m, err
	}
	var kind [1]byte
	if _, err := io.ReadFull(d.from, kind[:]); err != nil {
		return nil, err
	}
	switch kind[0] {
	case frameHeartbeat:
		return nil, nil
	case frameEntries:
		return d.entries()
	case frameMessage:
		m, err := d.message()
		if err == nil {
			d.term, d.index = m.GetTerm(), m.GetIndex()+uint64(len(m.Entries))
		}
		return m, err
	}
	return nil, fmt.Errorf("%w: unknown frame type %d", errMalformed, kind[0])
}

func (d *decoder) message() (*raftpb.Message, error) {
	b, err := d.block(d.limitBytes)
	if err != nil {
		return nil, err
	}
	return decodeMessage(b)
}

// entries reads the rest of a frameEntries.
func (d *decoder) entries() (*raftpb.Message, error) {
	count, err := d.number()
	if err != nil {
		return nil, err
	}
	if count > maxEntries {
		return nil, fmt.Errorf("%w: %d entries exceed the limit of %d", errMalformed, count,
			maxEntries)
	}
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(d.peer), To: new(d.self),
		Term: new(d.term), LogTerm: new(d.term), Index: new(d.index),
	}
	left := d.limitBytes
	for range count {
		b, err := d.block(left)
		if err != nil {
			return nil, err
		}
		e := new(raftpb.Entry)
		if err := proto.Unmarshal(b, e); err != nil {
			return nil, fmt.Errorf("%w: %w", errMalformed, err)
		}
		m.Entries, left = append(m.Entries, e), left-len(b)
	}
	commit, err := d.number()
	if err != nil {
		return nil, err
	}
	m.Commit = &commit
	d.index += count
	return m, nil
}

func (d *decoder) number() (uint64, error) {
	var b [lengthBytes]byte
	_, err := io.ReadFull(d.from, b[:])
	return binary.BigEndian.Uint64(b[:]), err
}

// block reads a length and that many bytes. The buffer grows only as the data arrives.
func (d *decoder) block(limitBytes int) ([]byte, error) {
	size, err := d.number()
	if err != nil {
		return nil, err
	}
	if size > uint64(limitBytes) {
		return nil, tooLarge(d.limitBytes)
	}
	var b []byte
	for len(b) < int(size) {
		have, more := len(b), min(int(size)-len(b), max(len(b), growBytes))
		b = slices.Grow(b, more)[:have+more]
		if _, err := io.ReadFull(d.from, b[have:]); err != nil {
			return nil, err
		}
	}
	return b, nil
}

func tooLarge(limitBytes int) error {
	return fmt.Errorf("%w: it exceeds %d bytes: set --max-request-bytes to the value that the "+
		"etcd members use", errMalformed, limitBytes)
}

// decodeMessage decodes a message without a length prefix. It counts the entries first, because an
// entry takes much more space in memory than on the wire.
func decodeMessage(b []byte) (*raftpb.Message, error) {
	const entriesField, responsesField = 7, 14
	count := 0
	for rest := b; len(rest) > 0; {
		field, _, n := protowire.ConsumeField(rest)
		if n < 0 {
			return nil, fmt.Errorf("%w: %w", errMalformed, protowire.ParseError(n))
		}
		if field == responsesField {
			return nil, fmt.Errorf("%w: it contains other messages", errMalformed)
		}
		if field == entriesField {
			if count++; count > maxEntries {
				return nil, fmt.Errorf("%w: more than %d entries", errMalformed, maxEntries)
			}
		}
		rest = rest[n:]
	}
	m := new(raftpb.Message)
	if err := proto.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("%w: %w", errMalformed, err)
	}
	if m.GetType() != raftpb.MsgSnap {
		m.Snapshot = nil // etcd 3.5 sends an empty snapshot in every message
	}
	return m, nil
}

// validate rejects a message that is not for this member, or on which Raft would panic.
// hasDatabase is true if a database follows the message.
//
// The sender is not compared with the stream's peer, because a forwarded request keeps the ID of
// the member that created it.
func validate(m *raftpb.Message, self uint64, hasDatabase bool) error {
	kind := m.GetType()
	_, known := raftpb.MessageType_name[int32(kind)]
	problem := ""
	switch snapshot := m.GetSnapshot().GetMetadata(); {
	case !known || raft.IsLocalMsg(kind) || hasDatabase != (kind == raftpb.MsgSnap):
		problem = "is not allowed on this connection"
	case m.GetTo() != self:
		problem = fmt.Sprintf("is for member %x, but this is member %x", m.GetTo(), self)
	case m.GetFrom() == raft.None || raft.IsLocalMsgTarget(m.GetFrom()):
		problem = "has no valid sender"
	case hasDatabase && (snapshot.GetIndex() == 0 || snapshot.GetTerm() == 0 ||
		len(snapshot.GetConfState().GetVoters()) == 0):
		problem = "has no index, term or voters"
	case (kind == raftpb.MsgProp || kind == raftpb.MsgReadIndex) && len(m.Entries) == 0:
		problem = "has no entries"
	case kind == raftpb.MsgReadIndex && m.GetTerm() != 0:
		problem = "has a term"
	case kind == raftpb.MsgApp && !consecutive(m):
		problem = "has entries that are not consecutive"
	default:
		return nil
	}
	return fmt.Errorf("%w: %v from member %x %s", errMalformed, kind, m.GetFrom(), problem)
}

// consecutive reports whether the entries of a MsgApp follow its index, with terms that never
// decrease and do not exceed the leader's.
func consecutive(m *raftpb.Message) bool {
	index, term := m.GetIndex(), max(m.GetLogTerm(), 1)
	for _, e := range m.Entries {
		if index == math.MaxUint64 || e.GetIndex() != index+1 || e.GetTerm() < term {
			return false
		}
		index, term = e.GetIndex(), e.GetTerm()
	}
	return term <= m.GetTerm()
}
