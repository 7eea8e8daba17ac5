package command

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/replica/group"
)

func withExtension(
	term group.Term, req *pb.InternalRaftRequest, expired ...lease.ID,
) *pb.InternalRaftRequest {
	SetExtension(req, Extension{Term: term, Expired: expired})
	return req
}

func FuzzExtension(f *testing.F) {
	req := withExtension(3, &pb.InternalRaftRequest{}, 1, -5)
	f.Add([]byte(req.ProtoReflect().GetUnknown()))
	f.Add([]byte(withExtension(1, &pb.InternalRaftRequest{}).ProtoReflect().GetUnknown()))
	for _, e := range []Extension{
		{Disk: "d", Replayed: true},
		{Quota: &QuotaChange{"p", 1, 2}}, {Catalog: &CatalogChange{ID: 1, Record: []byte("{}")}},
	} {
		SetExtension(req, e)
		f.Add([]byte(req.ProtoReflect().GetUnknown()))
	}
	f.Add(EncodeUpgrade(Upgrade{Level: 1, ConfigIndex: 2})[len(group.Barrier):])
	f.Fuzz(func(t *testing.T, unknown []byte) {
		req := &pb.InternalRaftRequest{}
		req.ProtoReflect().SetUnknown(unknown)
		o, err := ExtensionOf(req)
		if err == nil {
			SetExtension(req, o)
			if again, err := ExtensionOf(req); err != nil ||
				!reflect.DeepEqual(again.Quota, o.Quota) ||
				!reflect.DeepEqual(again.Catalog, o.Catalog) {
				t.Errorf("%x: read as %v, then as %v: %v", unknown, o, again, err)
			}
		}
		if err != nil || o.Term == 0 {
			if len(o.Expired) > 0 {
				t.Errorf("%x: leases without a term: %v", unknown, o)
			}
			return
		}
		again, err := ExtensionOf(withExtension(o.Term, &pb.InternalRaftRequest{}, o.Expired...))
		if err != nil || again.Term != o.Term || !slices.Equal(again.Expired, o.Expired) {
			t.Errorf("%x: read as %v, then as %v: %v", unknown, o, again, err)
		}
	})
}

// TestExtensionIsBounded checks that a command can expire at most maxExpired leases.
func TestExtensionIsBounded(t *testing.T) {
	for n, want := range map[int]error{maxExpired: nil, maxExpired + 1: ErrInvalidRequest} {
		ids := make([]lease.ID, n)
		if _, err := ExtensionOf(withExtension(1, &pb.InternalRaftRequest{},
			ids...)); !errors.Is(err,
			want) {
			t.Errorf("%d leases: %v, want %v", n, err, want)
		}
	}
}
