package kubeload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// reconnectDelay is the pause before a watch resumes on the next member.
const reconnectDelay = 100 * time.Millisecond

// watch is one watch of an API server. It does not use package client, because it reads events in
// place: every value arrives six times, and copying them took a quarter of hammer's CPU time.
type watch struct {
	// request.StartRevision is the next revision to deliver.
	request *pb.WatchCreateRequest
	// progressEvery is the interval between progress requests, or 0 for none.
	progressEvery time.Duration

	onCreated, onProgress func()
	onEvent               func(event) error
}

// event holds the fields of a watch event that the workload uses. value aliases the response.
type event struct {
	value             []byte
	revision, version int64
	hasPrevious       bool
}

// run watches on members[first], and resumes on the next member whenever one is unavailable. It
// returns when ctx is done or the watch fails.
func (w *watch) run(ctx context.Context, members []*grpc.ClientConn, first int) error {
	ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey,
		rpctypes.MetadataHasLeader)
	for i := first; ; i++ {
		err := w.runOn(ctx, members[i%len(members)])
		if status.Code(err) != codes.Unavailable || !wait.For(ctx, reconnectDelay) {
			return err
		}
	}
}

func (w *watch) runOn(ctx context.Context, member *grpc.ClientConn) error {
	var requesting sync.WaitGroup
	defer requesting.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewWatchClient(member).Watch(ctx,
		grpc.ForceCodecV2(rawCodec{encoding.GetCodecV2(grpcproto.Name)}))
	if err != nil {
		return err
	}
	// Errors from Send are ignored, because RecvMsg reports the same failure.
	_ = stream.Send(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: w.request},
	})
	requesting.Go(func() {
		for w.progressEvery > 0 && wait.For(ctx, w.progressEvery) {
			_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{
				ProgressRequest: &pb.WatchProgressRequest{},
			}})
		}
	})
	var response []byte
	for err == nil {
		if err = stream.RecvMsg(&response); err == nil {
			err = w.handle(response)
		}
	}
	return err
}

// Field numbers of etcdserverpb.WatchResponse, mvccpb.Event and mvccpb.KeyValue.
const (
	eventsField                             = 11
	kvField, prevKVField                    = 2, 3
	revisionField, versionField, valueField = 3, 4, 5
)

// handle processes an encoded WatchResponse.
func (w *watch) handle(response []byte) error {
	hasEvents := false
	err := eachField(response, func(field protowire.Number, _ uint64, encoded []byte) error {
		if field != eventsField {
			return nil
		}
		e, err := decodeEvent(encoded)
		if err != nil {
			return err
		}
		hasEvents, w.request.StartRevision = true, e.revision+1
		return w.onEvent(e)
	})
	if err != nil || hasEvents {
		return err
	}
	var r pb.WatchResponse
	switch err := proto.Unmarshal(response, &r); {
	case err != nil:
		return err
	case r.CompactRevision != 0:
		return fmt.Errorf("it fell behind the compaction at revision %d", r.CompactRevision)
	case r.Canceled:
		return fmt.Errorf("the member canceled it: %q", r.CancelReason)
	case r.Created:
		w.onCreated()
	default:
		w.request.StartRevision = max(w.request.StartRevision, r.Header.GetRevision()+1)
		w.onProgress()
	}
	return nil
}

func decodeEvent(encoded []byte) (e event, err error) {
	err = eachField(encoded, func(field protowire.Number, _ uint64, kv []byte) error {
		if e.hasPrevious = e.hasPrevious || field == prevKVField; field != kvField {
			return nil
		}
		return eachField(kv, func(field protowire.Number, number uint64, value []byte) error {
			switch field {
			case revisionField:
				e.revision = int64(number)
			case versionField:
				e.version = int64(number)
			case valueField:
				e.value = value
			}
			return nil
		})
	})
	return e, err
}

var errMalformed = errors.New("malformed watch response")

// eachField calls visit for each field of a protobuf message, with its varint or bytes value.
func eachField(b []byte, visit func(protowire.Number, uint64, []byte) error) error {
	for len(b) > 0 {
		field, wireType, size := protowire.ConsumeField(b)
		if size < 0 {
			return errMalformed
		}
		_, _, tagSize := protowire.ConsumeTag(b)
		var number uint64
		var bytes []byte
		switch wireType {
		case protowire.VarintType:
			number, _ = protowire.ConsumeVarint(b[tagSize:])
		case protowire.BytesType:
			bytes, _ = protowire.ConsumeBytes(b[tagSize:])
		}
		if err := visit(field, number, bytes); err != nil {
			return err
		}
		b = b[size:]
	}
	return nil
}

// rawCodec encodes requests as usual, but leaves responses encoded.
type rawCodec struct{ encoding.CodecV2 }

// Unmarshal copies a message to the *[]byte in to, reusing its memory.
func (rawCodec) Unmarshal(data mem.BufferSlice, to any) error {
	b := to.(*[]byte)
	*b = slices.Grow((*b)[:0], data.Len())[:data.Len()]
	data.CopyTo(*b)
	return nil
}
