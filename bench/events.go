package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Parameters of the watch benchmarks.
const (
	watchStreams      = 100
	watchersPerStream = 100
	watchersInAll     = watchStreams * watchersPerStream
	// putsAhead limits the puts with undelivered events. It is large enough to keep the server
	// busy.
	putsAhead = 4
	// watchedKey is the key that every watcher watches.
	watchedKey = "watched"
)

// watchEvents is a workload that updates one key as fast as all watchers receive the events. Each
// event counts as a request, and latency runs from a put to its last event.
func watchEvents(total int) load {
	return load{
		clients: watchStreams, conns: watchStreams, total: total,
		drive: func(
			ctx context.Context, endpoints []string, l load, begin func() error,
		) (sample, int, error) {
			return driveEvents(ctx, endpoints, l, watchersPerStream, begin)
		},
	}
}

// driveEvents opens l.clients streams, and sends puts until l.total events have arrived. The
// parameter each is the number of watchers per stream.
func driveEvents(
	ctx context.Context, endpoints []string, l load, each int, begin func() error,
) (s sample, done int, err error) {
	conns, err := dialAll(endpoints, l.conns)
	defer closeAll(conns)
	if err != nil {
		return s, 0, err
	}
	streams, cancel, err := openWatchers(ctx, conns, l.clients, each, func(int, int) string {
		return watchedKey
	})
	defer cancel()
	if err != nil {
		return s, 0, err
	}
	if err := begin(); err != nil {
		return s, 0, err
	}
	all := l.clients * each
	d := delivery{
		inFlight: make(chan time.Time, putsAhead), puts: max(1, l.total/all), each: each,
		all: int64(all), failed: make(chan error, len(streams)),
	}
	began := time.Now()
	var readers sync.WaitGroup
	for _, stream := range streams {
		readers.Go(func() { d.receive(stream) })
	}
	err = d.put(ctx, pb.NewKVClient(conns[0]))
	if err != nil {
		cancel()
	}
	readers.Wait()
	select {
	case failed := <-d.failed:
		err = errors.Join(err, failed)
	default:
	}
	if err != nil {
		return s, 0, err
	}
	done = d.puts * all
	return sampleOf(d.took, done, time.Since(began)), done, nil
}

// delivery counts the events that arrive on the streams.
type delivery struct {
	puts int   // total puts
	each int   // watchers per stream
	all  int64 // total watchers
	// inFlight holds the send times of the puts with undelivered events, oldest first.
	inFlight chan time.Time
	arrived  atomic.Int64 // events on all streams
	failed   chan error

	mu   sync.Mutex
	took []time.Duration // latency of each fully delivered put
}

// put sends the puts, keeping at most putsAhead in flight.
func (d *delivery) put(ctx context.Context, kv pb.KVClient) error {
	req := &pb.PutRequest{Key: []byte(watchedKey)}
	for range d.puts {
		select {
		case d.inFlight <- time.Now():
		case err := <-d.failed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
		req.Value = sharedValues.append(req.Value[:0], valueSize)
		if _, err := kv.Put(ctx, req); err != nil {
			return err
		}
	}
	return nil
}

// receive reads a stream until all of its events have arrived.
func (d *delivery) receive(stream grpc.ClientStream) {
	for left := d.puts * d.each; left > 0; {
		var n eventCount
		if err := stream.RecvMsg(&n); err != nil {
			d.failed <- fmt.Errorf("%d events are missing: %w", left, err)
			return
		}
		left -= int(n)
		now := d.arrived.Add(int64(n))
		for range now/d.all - (now-int64(n))/d.all {
			d.mu.Lock()
			d.took = append(d.took, time.Since(<-d.inFlight))
			d.mu.Unlock()
		}
	}
}

// openWatchers opens streams round-robin on the connections, creates the given number of watchers
// on each stream, and waits until all exist. key returns the key for watcher n of a stream. The
// caller must call cancel even on error.
func openWatchers(
	ctx context.Context, conns []*grpc.ClientConn, streams, each int,
	key func(stream, n int) string,
) (out []grpc.ClientStream, cancel context.CancelFunc, err error) {
	ctx, cancel = context.WithCancel(ctx)
	out = make([]grpc.ClientStream, streams)
	errs := make([]error, streams)
	var wg sync.WaitGroup
	for i := range streams {
		wg.Go(func() {
			out[i], errs[i] = openStream(ctx, conns[i%len(conns)], each, func(n int) string {
				return key(i, n)
			})
		})
	}
	wg.Wait()
	return out, cancel, errors.Join(errs...)
}

func openStream(
	ctx context.Context, conn *grpc.ClientConn, watchers int, key func(n int) string,
) (grpc.ClientStream, error) {
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true},
		pb.Watch_Watch_FullMethodName, grpc.ForceCodecV2(countingCodec{}))
	if err != nil {
		return nil, fmt.Errorf("watch: %w", err)
	}
	for n := range watchers {
		create := &pb.WatchCreateRequest{Key: []byte(key(n))}
		if err := s.SendMsg(&pb.WatchRequest{
			RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create},
		}); err != nil {
			return nil, fmt.Errorf("watch: %w", err)
		}
		var events eventCount
		if err := s.RecvMsg(&events); err != nil || events != 0 {
			return nil, fmt.Errorf("watch: expected a creation response, got %d events, %w",
				events, err)
		}
	}
	return s, nil
}

// eventCount is the number of events in a pb.WatchResponse.
type eventCount int

// countingCodec counts the events in watch responses without decoding them, so that the client
// takes little CPU from the servers.
type countingCodec struct{}

// Name implements encoding.CodecV2. The messages are ordinary protobuf.
func (countingCodec) Name() string { return "proto" }

// Marshal implements encoding.CodecV2.
func (countingCodec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := proto.Marshal(v.(proto.Message))
	return mem.BufferSlice{mem.SliceBuffer(data)}, err
}

// eventsField is the field number of WatchResponse.events.
const eventsField = 11

// Unmarshal implements encoding.CodecV2.
func (countingCodec) Unmarshal(data mem.BufferSlice, v any) error {
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free()
	events := v.(*eventCount)
	for b := buf.ReadOnlyData(); len(b) > 0; {
		field, _, n := protowire.ConsumeField(b)
		if n < 0 {
			return fmt.Errorf("watch response: %w", protowire.ParseError(n))
		}
		if field == eventsField {
			*events++
		}
		b = b[n:]
	}
	return nil
}
