package session

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
)

// store is a fake cluster with just enough of the KV, lease and watch APIs for queues.
type store struct {
	mu       sync.Mutex
	revision int64
	keys     []*mvccpb.KeyValue
	events   []*mvccpb.Event
	more     chan struct{} // closed by the next event
	leases   map[int64]bool
	last     int64 // last lease ID that the store has chosen

	silent  time.Time // keep-alives hang from this time on
	unknown int       // number of transactions to apply but fail with ErrUnknown
	// maxLeases rejects grants beyond this number of leases, unless it is 0.
	maxLeases int
}

var errSilent = errors.New("no answer")

func newStore() *store {
	return &store{revision: 1, more: make(chan struct{}), leases: make(map[int64]bool)}
}

func (s *store) LeaseGrant(
	_ context.Context, r *pb.LeaseGrantRequest,
) (*pb.LeaseGrantResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.maxLeases > 0 && len(s.leases) >= s.maxLeases {
		return nil, status.Error(codes.ResourceExhausted, "too many leases")
	}
	id := r.ID
	if id == 0 {
		s.last++
		id = s.last
	}
	s.leases[id] = true
	return &pb.LeaseGrantResponse{ID: id, TTL: r.TTL}, nil
}

func (s *store) LeaseRevoke(_ context.Context, id int64) (*pb.LeaseRevokeResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leases[id] {
		return nil, status.Error(codes.NotFound, "requested lease not found")
	}
	delete(s.leases, id)
	for _, kv := range slices.Clone(s.keys) {
		if kv.Lease == id {
			s.deleteLocked(kv.Key)
		}
	}
	return &pb.LeaseRevokeResponse{}, nil
}

func (s *store) LeaseKeepAlive(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	if !s.silent.IsZero() && !time.Now().Before(s.silent) {
		<-ctx.Done()
		return nil, errSilent
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leases[id] {
		return &pb.LeaseKeepAliveResponse{ID: id}, nil
	}
	return &pb.LeaseKeepAliveResponse{
		Header: &pb.ResponseHeader{Revision: s.revision}, ID: id, TTL: 10,
	}, nil
}

func (s *store) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rangeLocked(r), nil
}

func within(key, from, end []byte) bool {
	if len(end) == 0 {
		return bytes.Equal(key, from)
	}
	return bytes.Compare(key, from) >= 0 && bytes.Compare(key, end) < 0
}

func (s *store) rangeLocked(r *pb.RangeRequest) *pb.RangeResponse {
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: s.revision}}
	for _, kv := range s.keys {
		if within(kv.Key, r.Key, r.RangeEnd) &&
			(r.MaxCreateRevision == 0 || kv.CreateRevision <= r.MaxCreateRevision) {
			resp.Kvs = append(resp.Kvs, kv)
		}
	}
	slices.SortFunc(resp.Kvs, func(a, b *mvccpb.KeyValue) int {
		return cmp.Compare(a.CreateRevision, b.CreateRevision)
	})
	if r.SortOrder == pb.RangeRequest_DESCEND {
		slices.Reverse(resp.Kvs)
	}
	if r.Limit == 1 && len(resp.Kvs) > 1 {
		resp.Kvs = resp.Kvs[:1]
	}
	return resp
}

func (s *store) Txn(_ context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	resp, ops := &pb.TxnResponse{Succeeded: true}, r.Success
	for _, c := range r.Compare {
		created := int64(0)
		if kvs := s.rangeLocked(&pb.RangeRequest{Key: c.Key}).Kvs; len(kvs) > 0 {
			created = kvs[0].CreateRevision
		}
		if created != c.GetCreateRevision() {
			resp.Succeeded, ops = false, r.Failure
		}
	}
	for _, op := range ops {
		switch op := op.Request.(type) {
		case *pb.RequestOp_RequestPut:
			if lease := op.RequestPut.Lease; lease != 0 && !s.leases[lease] {
				return nil, status.Error(codes.NotFound, "requested lease not found")
			}
			s.putLocked(op.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			s.deleteLocked(op.RequestDeleteRange.Key)
		case *pb.RequestOp_RequestRange:
			resp.Responses = append(resp.Responses, &pb.ResponseOp{
				Response: &pb.ResponseOp_ResponseRange{ResponseRange: s.rangeLocked(
					op.RequestRange)},
			})
		}
	}
	resp.Header = &pb.ResponseHeader{Revision: s.revision}
	if s.unknown > 0 {
		s.unknown--
		return nil, client.ErrUnknown
	}
	return resp, nil
}

func (s *store) putLocked(r *pb.PutRequest) {
	s.revision++
	kv := &mvccpb.KeyValue{
		Key: r.Key, Value: r.Value, Lease: r.Lease, CreateRevision: s.revision,
		ModRevision: s.revision,
	}
	if i := s.find(r.Key); i >= 0 {
		kv.CreateRevision = s.keys[i].CreateRevision
		if r.IgnoreValue {
			kv.Value = s.keys[i].Value
		}
		s.keys[i] = kv
	} else {
		s.keys = append(s.keys, kv)
	}
	s.notifyLocked(&mvccpb.Event{Type: mvccpb.Event_PUT, Kv: kv})
}

func (s *store) deleteLocked(key []byte) {
	if i := s.find(key); i >= 0 {
		s.revision++
		s.keys = slices.Delete(s.keys, i, i+1)
		s.notifyLocked(&mvccpb.Event{
			Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: key, ModRevision: s.revision},
		})
	}
}

func (s *store) find(key []byte) int {
	return slices.IndexFunc(s.keys, func(kv *mvccpb.KeyValue) bool {
		return bytes.Equal(kv.Key, key)
	})
}

func (s *store) notifyLocked(e *mvccpb.Event) {
	s.events = append(s.events, e)
	close(s.more)
	s.more = make(chan struct{})
}

func (s *store) Watch(ctx context.Context, w client.Watch) error {
	for next := 0; ; {
		s.mu.Lock()
		events, more := s.events[next:], s.more
		next = len(s.events)
		s.mu.Unlock()
		for _, e := range events {
			filtered := slices.Contains(w.Request.Filters,
				pb.WatchCreateRequest_FilterType(e.Type))
			if filtered || e.Kv.ModRevision < w.Request.StartRevision ||
				!within(e.Kv.Key, w.Request.Key, w.Request.RangeEnd) {
				continue
			}
			if err := w.Tell(&pb.WatchResponse{Events: []*mvccpb.Event{e}}); err != nil {
				return err
			}
		}
		select {
		case <-more:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
