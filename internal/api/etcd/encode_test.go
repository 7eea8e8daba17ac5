package etcd

import (
	"bytes"
	"math"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/member/local"
)

// TestFastEncodersMatchProtobuf compares the handwritten encoders with the protobuf library.
func TestFastEncodersMatchProtobuf(t *testing.T) {
	header := &pb.ResponseHeader{
		ClusterId: math.MaxUint64, MemberId: 1 << 40, Revision: 127, RaftTerm: 128,
	}
	new(local.LeaderHint).Set(header, math.MaxUint64)
	whole := &mvccpb.KeyValue{
		Key: []byte("key"), Value: make([]byte, 300), CreateRevision: 1, ModRevision: 1 << 20,
		Version: 3, Lease: -4,
	}
	for _, resp := range []proto.Message{
		&pb.PutResponse{}, &pb.PutResponse{Header: &pb.ResponseHeader{}},
		&pb.PutResponse{Header: header},
		&pb.LeaseKeepAliveResponse{}, &pb.LeaseKeepAliveResponse{Header: header, ID: -4, TTL: 300},
		&pb.RangeResponse{}, &pb.RangeResponse{Header: header, Count: 1 << 30, More: true},
		&pb.RangeResponse{
			Header: header, Kvs: []*mvccpb.KeyValue{whole, {}, {Key: []byte("k")}}, Count: 3,
		},
	} {
		a, ok := withFastEncoder(resp).(grpcserver.Appender)
		if !ok {
			t.Errorf("%v has no handwritten encoder", resp)
			continue
		}
		want, err := proto.Marshal(resp)
		if err != nil {
			t.Fatal(err)
		}
		if got := a.AppendTo([]byte("before")); !bytes.Equal(got, append([]byte("before"),
			want...)) {
			t.Errorf("%v is %x, want %x", resp, got, want)
		}
	}
	if _, ok := withFastEncoder(&pb.PutResponse{PrevKv: whole}).(grpcserver.Appender); ok {
		t.Error("a response with PrevKv must not use the handwritten encoder")
	}
}
