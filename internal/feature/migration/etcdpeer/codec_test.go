package etcdpeer

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func number(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// entriesFrame encodes the entries and the commit index of a MsgApp as a frameEntries.
func entriesFrame(m *raftpb.Message) []byte {
	b := append([]byte{frameEntries}, number(uint64(len(m.Entries)))...)
	for _, e := range m.Entries {
		data, _ := proto.Marshal(e)
		b = slices.Concat(b, number(uint64(len(data))), data)
	}
	return append(b, number(m.GetCommit())...)
}

func appendStreamSample() ([]byte, []*raftpb.Message) {
	want := []*raftpb.Message{
		appendMessage(2, 1, 5, "a", "b"), nil, appendMessage(2, 1, 7, "c", "d"),
		appendMessage(2, 1, 9),
	}
	return slices.Concat([]byte{frameMessage}, mustEncode(want[0]), appendStream.heartbeat(),
		entriesFrame(want[2]), entriesFrame(want[3])), want
}

func newDecoder(stream streamType, data []byte, limitBytes int) *decoder {
	return &decoder{
		from: bytes.NewReader(data), stream: stream, limitBytes: limitBytes, self: 1, peer: 2,
	}
}

func TestAppendStream(t *testing.T) {
	data, want := appendStreamSample()
	for size := range len(data) + 1 {
		d, count := newDecoder(appendStream, data[:size], 100), 0
		for m, err := d.next(); err == nil; m, err = d.next() {
			if !proto.Equal(m, want[count]) {
				t.Fatalf("%d bytes: message %d is %v, want %v", size, count, m, want[count])
			}
			count++
		}
		if (count == len(want)) != (size == len(data)) {
			t.Errorf("%d of %d bytes hold %d messages", size, len(data), count)
		}
	}
}

func TestEmptySnapshotOfEtcd35IsDropped(t *testing.T) {
	sent := message(raftpb.MsgHeartbeat, 2, 1)
	sent.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{}}
	if m, err := newDecoder(messageStream, mustEncode(sent), 100).next(); m.Snapshot != nil {
		t.Errorf("got %v, %v", m, err)
	}
}

func TestSizesAreLimitedBeforeAllocation(t *testing.T) {
	emptyEntries := bytes.Repeat([]byte{7<<3 | 2, 0}, maxEntries+1)
	nested := &raftpb.Message{Responses: []*raftpb.Message{{}}}
	for name, c := range map[string]struct {
		stream streamType
		data   []byte
		want   error
	}{
		"length":         {messageStream, number(minMessageLimit + 1), errMalformed},
		"missing data":   {messageStream, number(minMessageLimit), io.EOF},
		"nested message": {messageStream, mustEncode(nested), errMalformed},
		"entries": {
			messageStream, append(number(uint64(len(emptyEntries))), emptyEntries...), errMalformed,
		},
		"entry count": {appendStream, append([]byte{1}, number(maxEntries+1)...), errMalformed},
		"entry size": {
			appendStream, slices.Concat([]byte{1}, number(1), number(1<<63)), errMalformed,
		},
		"frame type": {appendStream, []byte{3}, errMalformed},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := newDecoder(c.stream, c.data, minMessageLimit).next()
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, c.want) || used > 8<<20 {
			t.Errorf("%s: allocated %d bytes and returned %v", name, used, err)
		}
	}
	both := entriesFrame(appendMessage(2, 1, 0, "0123456789", "0123456789"))
	if _, err := newDecoder(appendStream, both, 20).next(); !errors.Is(err, errMalformed) {
		t.Errorf("entries that exceed the limit together: %v", err)
	}
}

func FuzzMessageStream(f *testing.F) {
	f.Add(slices.Concat(messageStream.heartbeat(), mustEncode(appendMessage(2, 1, 5, "a")),
		mustEncode(snapshotMessage(2, 1))))
	f.Fuzz(func(t *testing.T, data []byte) { fuzzStream(t, messageStream, data) })
}

func FuzzAppendStream(f *testing.F) {
	data, _ := appendStreamSample()
	f.Add(data)
	f.Fuzz(func(t *testing.T, data []byte) { fuzzStream(t, appendStream, data) })
}

// fuzzStream checks that each valid message is unchanged after it is encoded and decoded again.
func fuzzStream(t *testing.T, stream streamType, data []byte) {
	d := newDecoder(stream, data, 1<<10)
	for m, err := d.next(); err == nil; m, err = d.next() {
		if m == nil || validate(m, 1, false) != nil {
			continue
		}
		again, err := newDecoder(messageStream, mustEncode(m), minMessageLimit).next()
		if err != nil || !proto.Equal(m, again) {
			t.Fatalf("%v became %v: %v", m, again, err)
		}
	}
}
