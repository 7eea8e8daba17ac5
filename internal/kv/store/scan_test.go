package store

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// A stream holds a whole value while it waits for its client, so it is charged for that.
func TestStreamsAreChargedForTheirValues(t *testing.T) {
	const valueBytes = 1 << 20
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	for i := range 4 {
		mustApply(t, s, put(fmt.Sprint("large/", i), strings.Repeat("v", valueBytes)))
		mustApply(t, s, put(fmt.Sprint("shrunk/", i), strings.Repeat("v", valueBytes)))
		mustApply(t, s, put(fmt.Sprint("small/", i), "v"))
	}
	before := s.Revision()
	for i := range 4 {
		mustApply(t, s, put(fmt.Sprint("shrunk/", i), "v"))
	}
	memory := budget.New(12 << 20)
	ctx := budget.NewContext(t.Context(), memory.NewReservation(1))
	for prefix, isLarge := range map[string]bool{"large/": true, "shrunk/": true, "small/": false} {
		key, end := keyspace.PrefixRange(prefix)
		req := &pb.RangeRequest{Key: key, RangeEnd: end, Revision: before}
		err := s.RangeStream(ctx, req, func(*pb.RangeStreamResponse) error {
			if held := memory.Used(); (isLarge && held < 2*valueBytes) ||
				(!isLarge && held > budget.SmallBytes) {
				t.Errorf("a stream of %s holds %d bytes", prefix, held)
			}
			return nil
		})
		if err != nil || memory.Used() != 0 {
			t.Errorf("%s: %v, and %d bytes remain", prefix, err, memory.Used())
		}
	}

	// The charge precedes the first value, so a stream that does not fit loads none.
	memory.AddFor("", memory.Limit()-valueBytes)
	soon, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	err := s.RangeStream(soon, &pb.RangeRequest{Key: []byte("large/"), RangeEnd: []byte("large0")},
		func(*pb.RangeStreamResponse) error { return nil })
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a stream without memory: %v", err)
	}
}

// A range that would have to wait for the memory to be built is streamed instead.
func TestRangeIsStreamedWhileMemoryIsHeld(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	for i := range 100 {
		mustApply(t, s, put(fmt.Sprint("k", i), strings.Repeat("v", 10<<10)))
	}
	for heldBytes, wantStreamed := range map[int64]int{0: 0, 11 << 20: 100} {
		memory := budget.New(12 << 20)
		memory.AddFor("", heldBytes)
		ctx := budget.NewContext(t.Context(), memory.NewReservation(1))
		streamed := 0
		_, err := s.RangeOrSend(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")},
			func(_ *pb.RangeResponse, scan *mvcc.Scan) error {
				return scan.Each(ctx, func(*mvccpb.KeyValue) error {
					streamed++
					return nil
				})
			})
		if err != nil || streamed != wantStreamed || memory.Shortages() != 0 {
			t.Errorf("beside %d bytes: streamed %d keys after %d shortages: %v", heldBytes,
				streamed, memory.Shortages(), err)
		}
	}
}
