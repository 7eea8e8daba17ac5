package store

import (
	"errors"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/level"
)

// kubernetesObjects holds objects as the API server stores them, before and after kubectl delete.
var kubernetesObjects = map[string][2]string{
	"JSON": {
		`{"kind":"Widget","metadata":{"finalizers":["a/b"],"name":"w"}}`,
		`{"kind":"Widget","metadata":{"deletionGracePeriodSeconds":0,` +
			`"deletionTimestamp":"2026-01-01T00:00:00Z","finalizers":["a/b"],"name":"w"}}`,
	},
	"protobuf": {
		"k8s\x00\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x05\x0a\x03\x0a\x01p",
		"k8s\x00\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x0d\x0a\x0b\x0a\x01p\x4a\x04\x08\x01\x10\x00\x50\x1e",
	},
	"CBOR":      {"\xd9\xd9\xf7\xa0", "\xd9\xd9\xf7\xa1\x51deletionTimestamp\x41t"},
	"encrypted": {"k8s:enc:aescbc:v1:k:a", "k8s:enc:aescbc:v1:k:" + strings.Repeat("b", 48)},
}

// update sends the transaction with which the API server creates or updates an object.
func update(t *testing.T, s *Store, key, value string) error {
	return apply(t, s, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: []byte(key), Target: pb.Compare_MOD, Result: pb.Compare_LESS,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: s.Revision() + 1},
		}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)},
		}}},
	})[0].Err
}

func TestQuotaLetsKubernetesDeleteObjects(t *testing.T) {
	for name, object := range kubernetesObjects {
		s := upgradedStore(t)
		want := func(step string, want error, key, value string) {
			t.Helper()
			if err := update(t, s, key, value); !errors.Is(err, want) {
				t.Errorf("%s, %s: got %v, want %v", name, step, err, want)
			}
		}
		want("create", nil, "r/a", object[0])
		mustApply(t, s, setQuota("r/", 0, int64(len("r/a"+object[0]))))
		want("at level 1", ErrQuotaExceeded, "r/a", object[1])
		mustApply(t, s, upgradeTo(s, 2))
		want("create with a mark", ErrQuotaExceeded, "r/b", object[1])
		want("large update", ErrQuotaExceeded, "r/a", object[1]+strings.Repeat(" ", 5000))
		if name != "encrypted" {
			want("update without a mark", ErrQuotaExceeded, "r/a", object[0]+" ")
		}
		want("mark", nil, "r/a", object[1])
	}
}

// TestQuotaLetsKubernetesDeleteCompressedObjects enlarges an object to a size, under a full quota.
// The store never decompresses, so only the prefix of the value matters.
func TestQuotaLetsKubernetesDeleteCompressedObjects(t *testing.T) {
	const compressed, encrypted = "\x00k8s\x01", "k8s:enc:"
	const before, since = level.CompressedObjects - 1, level.CompressedObjects
	for _, c := range []struct {
		level            uint64
		prefix           string
		size, growth     int
		marked, accepted bool
	}{
		{since, compressed, 16 << 10, 4096, true, true},
		{since, compressed, 16 << 10, 4097, true, false},
		{since, compressed, 16 << 10, 1, false, false},
		{before, compressed, 16 << 10, 1, true, false},

		{since, encrypted, 16 << 10, 512 + 1024, false, true},
		{since, encrypted, 16 << 10, 512 + 1025, false, false},
		{since, encrypted, 1 << 20, 4097, false, false},
		{before, encrypted, 16 << 10, 512, false, true},
		{before, encrypted, 16 << 10, 513, false, false},
	} {
		s, value := upgradedStore(t), make([]byte, c.size)
		copy(value, c.prefix)
		mustApply(t, s, upgradeTo(s, c.level),
			&pb.PutRequest{Key: []byte("r/a"), Value: value[:c.size-c.growth]}, setQuota("r/", 0, 1))
		put := func(key string, marked bool) *pb.InternalRaftRequest {
			req := command.Of(&pb.PutRequest{Key: []byte(key), Value: value})
			command.SetExtension(req, command.Extension{DeletionMark: marked})
			return req
		}
		// A mark must neither admit a new object, nor affect the next command.
		results := apply(t, s, put("r/b", true), put("r/a", c.marked))
		if results[0].Err == nil || (results[1].Err == nil) != c.accepted {
			t.Errorf("%+v: a creation returned %v, and the update %v", c, results[0].Err,
				results[1].Err)
		}
	}
}

func TestQuotaBoundsForgedDeletions(t *testing.T) {
	const initial = 50_000
	s, value := upgradedStore(t), kubernetesObjects["JSON"][1]+strings.Repeat(" ", initial)
	mustApply(t, s, upgradeTo(s, 2), &pb.PutRequest{Key: []byte("r/a"), Value: []byte(value)},
		setQuota("r/", 0, 100))
	for len(value) < 4*initial && update(t, s, "r/a", value) == nil {
		value += strings.Repeat(" ", 1000)
	}
	q := s.Quotas()[0]
	if q.Bytes < 2*initial || q.Bytes > 2*initial+2*maxDeletionGrowthBytes {
		t.Errorf("the usage rose from %d to %d bytes", initial, q.Bytes)
	}
	if got, err := decodeQuota(q.key(), q.encode()); err != nil || got.initialBytes < initial {
		t.Errorf("stored as %+v, %v", got, err)
	}
}

func TestQuotaReportsRejectionsUntilWritesFit(t *testing.T) {
	s := upgradedStore(t)
	mustApply(t, s, setQuota("r/", 0, 20))
	for i, c := range []struct {
		key, value string
		rejecting  bool
	}{
		{"r/a", "0123456789", false}, {"r/b", "0123456789", true}, {"r/a", "9876543210", true},
		{"r/a", "", false}, {"r/b", strings.Repeat("v", 99), true}, {"r/b", "v", false},
	} {
		_ = update(t, s, c.key, c.value)
		if q := s.Quotas()[0]; q.Rejecting() != c.rejecting {
			t.Errorf("after write %d: %+v", i, q)
		}
	}
}
