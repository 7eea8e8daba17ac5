package main

import (
	"bytes"
	"context"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/kvorum/kvorum/client/memberspb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// fakeMember simulates a single-member cluster, with just enough of a store to give the commands
// something to print.
type fakeMember struct {
	pb.UnimplementedKVServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedWatchServer
	url string

	mu       sync.Mutex
	revision int64
	kvs      []*mvccpb.KeyValue // sorted by key
	members  []*pb.Member
	added    uint64 // number of members added
	status   *pb.StatusResponse
	disarmed bool // set once the alarm has been cleared
	// last is the last Range request.
	last *pb.RangeRequest
	// denied, if not nil, is the error that Range returns.
	denied error
	// lacksQuorum fails a linearizable MemberList.
	lacksQuorum bool
}

func startFake(t *testing.T) *fakeMember {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &fakeMember{url: "http://" + listener.Addr().String(), revision: 1}
	f.members = []*pb.Member{
		{
			ID: 0xa1, Name: "node1", PeerURLs: []string{"http://127.0.0.1:2380"},
			ClientURLs: []string{f.url},
		},
	}
	f.status = &pb.StatusResponse{
		Header: &pb.ResponseHeader{MemberId: 0xa1}, Version: "3.7.3", DbSize: 20480,
		DbSizeInUse: 1536,
		Leader:      0xa1, RaftIndex: 9, RaftTerm: 2, RaftAppliedIndex: 9,
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, f)
	pb.RegisterLeaseServer(server, &fakeLeases{leases: make(map[int64]int64)})
	pb.RegisterClusterServer(server, f)
	memberspb.RegisterMembersServer(server, &fakeMembers{fakeMember: f})
	pb.RegisterMaintenanceServer(server, f)
	pb.RegisterWatchServer(server, f)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(listener)
	}()
	t.Cleanup(func() {
		server.Stop()
		<-done
	})
	return f
}

func (f *fakeMember) header() *pb.ResponseHeader { return &pb.ResponseHeader{Revision: f.revision} }

func inRange(key, start, end []byte) bool {
	if len(end) == 0 {
		return bytes.Equal(key, start)
	}
	return bytes.Compare(key, start) >= 0 &&
		(bytes.Equal(end, []byte{0}) || bytes.Compare(key, end) < 0)
}

func (f *fakeMember) rangeLocked(r *pb.RangeRequest) *pb.RangeResponse {
	resp := &pb.RangeResponse{Header: f.header()}
	for _, kv := range f.kvs {
		if !inRange(kv.Key, r.Key, r.RangeEnd) {
			continue
		}
		resp.Count++
		if r.CountOnly || r.Limit > 0 && resp.Count > r.Limit {
			resp.More = !r.CountOnly
			continue
		}
		out := &mvccpb.KeyValue{
			Key: kv.Key, CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision,
			Version: kv.Version,
		}
		if !r.KeysOnly {
			out.Value = kv.Value
		}
		resp.Kvs = append(resp.Kvs, out)
	}
	return resp
}

func (f *fakeMember) putLocked(r *pb.PutRequest) *pb.PutResponse {
	resp := &pb.PutResponse{}
	i, found := slices.BinarySearchFunc(f.kvs, r.Key, func(kv *mvccpb.KeyValue, key []byte) int {
		return bytes.Compare(kv.Key, key)
	})
	kv := &mvccpb.KeyValue{
		Key: r.Key, Value: r.Value, CreateRevision: f.revision, ModRevision: f.revision, Version: 1,
	}
	if !found {
		f.kvs = slices.Insert(f.kvs, i, kv)
	} else {
		if r.PrevKv {
			resp.PrevKv = f.kvs[i]
		}
		kv.CreateRevision, kv.Version = f.kvs[i].CreateRevision, f.kvs[i].Version+1
		f.kvs[i] = kv
	}
	resp.Header = f.header()
	return resp
}

func (f *fakeMember) deleteLocked(r *pb.DeleteRangeRequest) *pb.DeleteRangeResponse {
	resp := &pb.DeleteRangeResponse{Header: f.header()}
	f.kvs = slices.DeleteFunc(f.kvs, func(kv *mvccpb.KeyValue) bool {
		if !inRange(kv.Key, r.Key, r.RangeEnd) {
			return false
		}
		resp.Deleted++
		if r.PrevKv {
			resp.PrevKvs = append(resp.PrevKvs, kv)
		}
		return true
	})
	return resp
}

func (f *fakeMember) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = r
	if f.denied != nil {
		return nil, f.denied
	}
	if r.Revision > f.revision {
		return nil, status.Error(codes.OutOfRange,
			"etcdserver: mvcc: required revision is a future revision")
	}
	return f.rangeLocked(r), nil
}

func (f *fakeMember) Put(_ context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.revision++
	return f.putLocked(r), nil
}

func (f *fakeMember) DeleteRange(
	_ context.Context, r *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.revision++
	return f.deleteLocked(r), nil
}

// Txn evaluates only equality of the version and the mod revision. Other comparisons are true.
func (f *fakeMember) Txn(_ context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	resp := &pb.TxnResponse{Succeeded: true}
	for _, c := range r.Compare {
		var version, mod int64
		for _, kv := range f.rangeLocked(&pb.RangeRequest{Key: c.Key}).Kvs {
			version, mod = kv.Version, kv.ModRevision
		}
		if c.Target == pb.Compare_VERSION && version != c.GetVersion() ||
			c.Target == pb.Compare_MOD && mod != c.GetModRevision() {
			resp.Succeeded = false
		}
	}
	ops := r.Success
	if !resp.Succeeded {
		ops = r.Failure
	}
	f.revision++
	for _, op := range ops {
		var out pb.ResponseOp
		switch op := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			out.Response = &pb.ResponseOp_ResponseRange{
				ResponseRange: f.rangeLocked(op.RequestRange),
			}
		case *pb.RequestOp_RequestPut:
			out.Response = &pb.ResponseOp_ResponsePut{ResponsePut: f.putLocked(op.RequestPut)}
		case *pb.RequestOp_RequestDeleteRange:
			out.Response = &pb.ResponseOp_ResponseDeleteRange{
				ResponseDeleteRange: f.deleteLocked(op.RequestDeleteRange),
			}
		}
		resp.Responses = append(resp.Responses, &out)
	}
	resp.Header = f.header()
	return resp, nil
}

func (f *fakeMember) MemberList(
	_ context.Context, r *pb.MemberListRequest,
) (*pb.MemberListResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.Linearizable && f.lacksQuorum {
		return nil, status.Error(codes.DeadlineExceeded, "no quorum")
	}
	return &pb.MemberListResponse{Header: f.header(), Members: f.members}, nil
}

func (f *fakeMember) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.status, nil
}
