package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	raftgroup "github.com/kvorum/kvorum/replica/group"
)

// concurrency is the number of concurrent requests or watchers in the cases that use several.
const concurrency = 100

// allocationBounds limits the heap allocations per request in a complete member, from reading the
// request to writing the response. The count does not depend on the machine's speed or load; runs
// differ by about 0.2. Each limit is about 10% above measured, the count when the limit was last
// set. To print the current counts, run
//
//	go test ./cmd/kvorum -run TestAllocations -v
//
// Lower a limit when the count falls. Raise one only with a reason in the commit message.
var allocationBounds = []struct {
	name           string
	measured, most float64
	prepare        func(t *testing.T, s *served) (operation func() error, requests int)
}{
	{
		"put", 98, 108,
		calling(pb.KV_Put_FullMethodName, 1, &pb.PutRequest{
			Key: []byte("key"), Value: make([]byte, 256),
		}),
	},
	{
		"put, 100 at once", 14.1, 16,
		calling(pb.KV_Put_FullMethodName, concurrency, &pb.PutRequest{
			Key: []byte("key"), Value: make([]byte, 256),
		}),
	},
	{
		"range, linearizable, 100 at once", 10.1, 11,
		calling(pb.KV_Range_FullMethodName, concurrency, &pb.RangeRequest{Key: []byte("key")}),
	},
	{
		"range, serializable, 100 at once", 9, 10,
		calling(pb.KV_Range_FullMethodName, concurrency, &pb.RangeRequest{
			Key: []byte("key"), Serializable: true,
		}),
	},
	{
		"transaction, 100 at once", 36.1, 40,
		calling(pb.KV_Txn_FullMethodName, concurrency, &pb.TxnRequest{
			Compare: []*pb.Compare{
				{
					Target: pb.Compare_VERSION, Result: pb.Compare_GREATER, Key: []byte("key"),
					TargetUnion: &pb.Compare_Version{Version: 0},
				},
			},
			Success: []*pb.RequestOp{
				{
					Request: &pb.RequestOp_RequestPut{
						RequestPut: &pb.PutRequest{Key: []byte("key"), Value: make([]byte, 256)},
					},
				},
			},
		}),
	},
	{"event to one of 100 watchers on a stream", 2.3, 3, watching},
	{"apply, 100 puts in an entry", 6.2, 7, applying},
}

// TestAllocations counts the allocations of a running member. It is skipped in short mode, which is
// used with the race detector, because the detector adds allocations.
func TestAllocations(t *testing.T) {
	if testing.Short() {
		t.Skip("the race detector allocates too")
	}
	s := newServe(t, filepath.Join(t.TempDir(), "data"))
	s.start(t)
	if r := runLine(t, "", "put", "key", "value", "--endpoints", s.client); r.status != 0 {
		t.Fatal(r)
	}
	for _, b := range allocationBounds {
		t.Run(b.name, func(t *testing.T) {
			operation, requests := b.prepare(t, s)
			got := allocations(t, operation, b.most*float64(requests)) / float64(requests)
			t.Logf("%.1f allocations, bound %.0f", got, b.most)
			if got > b.most {
				t.Errorf("%.1f allocations per request, limit %.0f, previously %.1f: find the "+
					"new ones with -memprofile and -memprofilerate 1",
					got, b.most, b.measured)
			}
		})
	}
}

// The test uses the minimum over several rounds, to exclude the member's background work. That
// work adds more to a round on a slow machine, so further rounds run while the bound is exceeded.
const (
	allocationRounds     = 2
	maxAllocationRounds  = 50
	allocationOperations = 40
)

// allocations returns the number of heap allocations in this process per run of operation.
func allocations(t *testing.T, operation func() error, bound float64) float64 {
	t.Helper()
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection would empty the pools
	// With several CPUs, the number of reads that share one ReadIndex request, and thus its
	// allocations, varies between runs.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	least := math.Inf(1)
	var before, after runtime.MemStats
	for n := 0; n < allocationRounds || n < maxAllocationRounds && least > bound; n++ {
		runtime.ReadMemStats(&before)
		for range allocationOperations {
			if err := operation(); err != nil {
				t.Fatal(err)
			}
		}
		runtime.ReadMemStats(&after)
		least = min(least, float64(after.Mallocs-before.Mallocs)/allocationOperations)
	}
	return least
}

// calling prepares an operation that makes concurrent calls to method and waits for the responses.
func calling(method string, calls int, request proto.Message) func(
	*testing.T, *served,
) (func() error, int) {
	return func(t *testing.T, s *served) (func() error, int) {
		w := dialWire(t, s.client)
		message := wireMessage(t, request)
		first, block := wireHeaders(t, method)
		if err := w.call(first, message, 1); err != nil {
			t.Fatal(err)
		}
		return func() error { return w.call(block, message, calls) }, calls
	}
}

// watching prepares an operation that puts a key and waits until all of its watchers, which share
// one stream, have received the event.
func watching(t *testing.T, s *served) (func() error, int) {
	w := dialWire(t, s.client)
	first, _ := wireHeaders(t, pb.Watch_Watch_FullMethodName)
	create := wireMessage(t, &pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte("key")},
		},
	})
	w.open(first, bytes.Repeat(create, concurrency), 0)
	if err := w.receive(0, concurrency); err != nil {
		t.Fatal(err)
	}
	put, _ := calling(pb.KV_Put_FullMethodName, 1, &pb.PutRequest{
		Key: []byte("key"), Value: make([]byte, 256),
	})(t, s)
	if err := w.receive(0, concurrency); err != nil { // the events for the initial put in calling
		t.Fatal(err)
	}
	return func() error { return errors.Join(put(), w.receive(0, concurrency)) }, concurrency
}

// applying prepares an operation that applies an entry directly to a store, without a member.
func applying(t *testing.T, _ *served) (func() error, int) {
	opts := store.Options{FS: vfs.NewMem(), Dir: "state", Deterministic: true}
	pos := raftgroup.Position{
		Index: 1, Term: 1, Config: raftgroup.Configuration{Voters: []raftgroup.MemberID{1}},
	}
	if err := store.Create(opts, pos, []store.Member{{ID: 1}}); err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	var commands [][]byte
	for i := range concurrency {
		c, err := command.Encode(&pb.InternalRaftRequest{
			Put: &pb.PutRequest{Key: fmt.Appendf(nil, "key-%d", i), Value: make([]byte, 256)},
		})
		if err != nil {
			t.Fatal(err)
		}
		commands = append(commands, c)
	}
	return func() error {
		pos.Index++
		entries := []raftgroup.Entry{
			{Index: pos.Index, Term: pos.Term, Commands: commands, Local: true},
		}
		if err := s.Apply(entries, pos); err != nil {
			return err
		}
		for _, r := range entries[0].Results {
			if err := r.(*store.Result).Err; err != nil {
				return err
			}
		}
		return nil
	}, concurrency
}

// wire is a minimal gRPC client that sends pre-encoded frames and only counts the responses, so
// that it contributes almost no allocations.
type wire struct {
	nc       net.Conn
	br       *bufio.Reader
	last     uint32 // stream ID of the last call
	out, in  []byte // in holds incomplete messages
	messages int    // received but not yet consumed
}

// wireWindow is a flow-control window larger than all data that the tests receive.
const wireWindow = 1 << 30

func dialWire(t *testing.T, address string) *wire {
	t.Helper()
	nc, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	if err := nc.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	var hello bytes.Buffer
	hello.WriteString(http2.ClientPreface)
	fr := http2.NewFramer(&hello, nil)
	if err := errors.Join(fr.WriteSettings(http2.Setting{
		ID: http2.SettingInitialWindowSize, Val: wireWindow,
	}), fr.WriteWindowUpdate(0, wireWindow)); err != nil {
		t.Fatal(err)
	}
	if _, err := nc.Write(hello.Bytes()); err != nil {
		t.Fatal(err)
	}
	return &wire{nc: nc, br: bufio.NewReaderSize(nc, 64<<10), last: math.MaxUint32}
}

// wireHeaders encodes the headers for the first call on a connection, and the shorter form for
// later calls, which refers to the HPACK dynamic table.
func wireHeaders(t *testing.T, method string) (first, others []byte) {
	t.Helper()
	var b bytes.Buffer
	e := hpack.NewEncoder(&b)
	for i := range 2 {
		for _, f := range []hpack.HeaderField{
			{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"},
			{Name: ":path", Value: method}, {Name: ":authority", Value: "member"},
			{Name: "content-type", Value: "application/grpc"},
			{Name: "user-agent", Value: "grpc-go/1.83.2"}, {Name: "te", Value: "trailers"},
		} {
			if err := e.WriteField(f); err != nil {
				t.Fatal(err)
			}
		}
		if i == 0 {
			first = bytes.Clone(b.Bytes())
			b.Reset()
		}
	}
	return first, b.Bytes()
}

// wireMessage encodes m as an uncompressed, length-prefixed gRPC message.
func wireMessage(t *testing.T, m proto.Message) []byte {
	t.Helper()
	data, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(data))), data...)
}

// frame appends a frame to the output buffer.
func (w *wire) frame(kind http2.FrameType, flags http2.Flags, payload []byte) {
	n := len(payload)
	w.out = append(w.out, byte(n>>16), byte(n>>8), byte(n), byte(kind), byte(flags))
	w.out = binary.BigEndian.AppendUint32(w.out, w.last)
	w.out = append(w.out, payload...)
}

// open starts a call. If end has the end-of-stream flag, message is its only request.
func (w *wire) open(block, message []byte, end http2.Flags) {
	w.last += 2 // starts at -1, so the first ID is 1
	w.frame(http2.FrameHeaders, http2.FlagHeadersEndHeaders, block)
	w.frame(http2.FrameData, end, message)
}

// call makes the given number of calls and waits for them to complete. Each must return one
// message.
func (w *wire) call(block, message []byte, calls int) error {
	for range calls {
		w.open(block, message, http2.FlagDataEndStream)
	}
	return w.receive(calls, calls)
}

// receive flushes the output buffer, and reads until the given numbers of calls have completed and
// messages have arrived.
func (w *wire) receive(results, messages int) error {
	if _, err := w.nc.Write(w.out); err != nil {
		return err
	}
	w.out = w.out[:0]
	for results > 0 || w.messages < messages {
		head, err := w.br.Peek(9)
		if err != nil {
			return fmt.Errorf("%d calls incomplete, %d of %d messages received: %w", results,
				w.messages, messages, err)
		}
		size, kind, flags := int(head[0])<<16|int(head[1])<<8|
			int(head[2]), http2.FrameType(head[3]), http2.Flags(head[4])
		if _, err := w.br.Discard(len(head)); err != nil {
			return err
		}
		if kind == http2.FrameData {
			if err := w.data(size); err != nil {
				return err
			}
		} else if _, err := w.br.Discard(size); err != nil {
			return err
		}
		if (kind == http2.FrameData || kind == http2.FrameHeaders) &&
			flags.Has(http2.FlagHeadersEndStream) {
			results--
		}
	}
	w.messages -= messages
	return nil
}

// data counts the messages in a DATA frame. The windows are large, so partial messages of different
// streams are never interleaved.
func (w *wire) data(size int) error {
	at := len(w.in)
	w.in = append(w.in, make([]byte, size)...)
	if _, err := io.ReadFull(w.br, w.in[at:]); err != nil {
		return err
	}
	rest := w.in
	for len(rest) >= 5 && len(rest) >= 5+int(binary.BigEndian.Uint32(rest[1:])) {
		rest = rest[5+int(binary.BigEndian.Uint32(rest[1:])):]
		w.messages++
	}
	w.in = w.in[:copy(w.in, rest)]
	return nil
}
