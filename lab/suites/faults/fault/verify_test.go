package fault

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// errLost is returned when a read does not reflect an acknowledged write.
var errLost = errors.New("an acknowledged write is missing")

// pageMax is the maximum number of keys in one verification read.
const pageMax = 5000

// verify reads a writer's keys, starting at sequence number from, with linearizable reads on one
// member, and compares them with the ledger. It returns the sequence number after the last key
// read.
func verify(
	ctx context.Context, l *ledger, kv pb.KVClient, writer, from int,
) (next int, err error) {
	for {
		s, top := l.snapshot(writer, from)
		if len(s.before) == 0 {
			return s.to, nil
		}
		if len(s.before) > pageMax {
			s.before, s.to = s.before[:pageMax], s.from+pageMax
		}
		resp, err := kv.Range(ctx, &pb.RangeRequest{
			Key: key(writer, s.from), RangeEnd: key(writer, s.to),
		})
		if err != nil {
			return from, fmt.Errorf("verify: %w", err)
		}
		if resp.Header.Revision < top {
			return from,
				fmt.Errorf("revision went backward: a read returned %d after %d was acknowledged",
					resp.Header.Revision, top)
		}
		after, _ := l.snapshot(writer, s.from)
		if err := s.check(resp.Kvs, after.before); err != nil {
			return from, err
		}
		if from = s.to; s.to-s.from < pageMax {
			return from, nil
		}
	}
}

// check compares the result of a read with the ledger's records from before and after the read. A
// delete may have happened in between.
func (s span) check(kvs []*mvccpb.KeyValue, after []record) error {
	found := 0
	for i, r := range s.before {
		name := key(s.writer, s.from+i)
		var kv *mvccpb.KeyValue
		if found < len(kvs) && bytes.Equal(kvs[found].Key, name) {
			kv = kvs[found]
			found++
		}
		if err := r.check(name, value(s.writer, s.from+i), kv, after[i]); err != nil {
			return err
		}
	}
	if found != len(kvs) {
		return fmt.Errorf("key was never written or is out of order: %q", kvs[found].Key)
	}
	return nil
}

// check compares one key. kv is nil when the read did not return it.
func (r record) check(name, value []byte, kv *mvccpb.KeyValue, after record) error {
	switch {
	case kv == nil && r.put == done && after.del == never:
		return fmt.Errorf("%w: %q, acknowledged at revision %d", errLost, name, r.revision)
	case kv != nil && r.del == done:
		return fmt.Errorf("%w: %q exists, but its delete was acknowledged", errLost, name)
	case kv == nil:
		return nil
	case !bytes.Equal(kv.Value, value):
		return fmt.Errorf("%q has the value %x, want %x", name, kv.Value, value)
	case r.put == done && kv.ModRevision != r.revision:
		return fmt.Errorf("%q has revision %d, acknowledged at %d", name, kv.ModRevision,
			r.revision)
	case kv.Version != 1 || kv.CreateRevision != kv.ModRevision:
		return fmt.Errorf("%q was put once, but has version %d, create revision %d, mod revision "+
			"%d", name, kv.Version, kv.CreateRevision, kv.ModRevision)
	}
	return nil
}

// uniqueRevisions checks that no two puts were acknowledged with the same revision.
func (l *ledger) uniqueRevisions() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all []int64
	for _, rs := range l.records {
		last := int64(0)
		for seq, r := range rs {
			if r.put != done {
				continue
			}
			if r.revision <= last {
				return fmt.Errorf("one writer's put %d was acknowledged at revision %d after one "+
					"at %d", seq, r.revision, last)
			}
			last = r.revision
			all = append(all, r.revision)
		}
	}
	slices.Sort(all)
	for i := 1; i < len(all); i++ {
		if all[i] == all[i-1] {
			return fmt.Errorf("revision %d was acknowledged for two writes", all[i])
		}
	}
	return nil
}

// TestCheckFindsLoss checks that the checker detects each kind of violation.
func TestCheckFindsLoss(t *testing.T) {
	const seq = 3
	kv := func(change func(*mvccpb.KeyValue)) *mvccpb.KeyValue {
		kv := &mvccpb.KeyValue{
			Key: key(1, seq), Value: value(1, seq), CreateRevision: 9, ModRevision: 9, Version: 1,
		}
		change(kv)
		return kv
	}
	same := func(*mvccpb.KeyValue) {}
	for _, c := range []struct {
		name          string
		before, after record
		kv            *mvccpb.KeyValue
		ok            bool
	}{
		{
			"acknowledged and present", record{put: done, revision: 9},
			record{put: done, revision: 9}, kv(same), true,
		},
		{
			"acknowledged and missing", record{put: done, revision: 9},
			record{put: done, revision: 9}, nil, false,
		},
		{
			"acknowledged at another revision", record{put: done, revision: 8},
			record{put: done, revision: 8}, kv(same), false,
		},
		{
			"acknowledged with another value", record{put: done, revision: 9},
			record{put: done, revision: 9},
			kv(func(kv *mvccpb.KeyValue) { kv.Value = []byte("x") }), false,
		},
		{
			"written twice", record{put: unknown}, record{put: unknown},
			kv(func(kv *mvccpb.KeyValue) { kv.Version = 2 }), false,
		},
		{"unknown and present", record{put: unknown}, record{put: unknown}, kv(same), true},
		{"unknown and missing", record{put: unknown}, record{put: unknown}, nil, true},
		{
			"delete acknowledged and missing", record{put: done, del: done, revision: 9},
			record{put: done, del: done, revision: 9}, nil, true,
		},
		{
			"delete acknowledged and present", record{put: done, del: done, revision: 9},
			record{put: done, del: done, revision: 9}, kv(same), false,
		},
		{
			"delete unknown and present", record{put: done, del: unknown, revision: 9},
			record{put: done, del: unknown, revision: 9}, kv(same), true,
		},
		{
			"deleted during the read", record{put: done, revision: 9},
			record{put: done, del: unknown, revision: 9}, nil, true,
		},
	} {
		s := span{writer: 1, from: seq, to: seq + 1, before: []record{c.before}}
		var kvs []*mvccpb.KeyValue
		if c.kv != nil {
			kvs = append(kvs, c.kv)
		}
		if err := s.check(kvs, []record{c.after}); (err == nil) != c.ok {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	stray := &mvccpb.KeyValue{Key: key(1, seq+7)}
	if err := (span{writer: 1, from: seq, to: seq +
		1, before: []record{{}}}).check([]*mvccpb.KeyValue{stray}, []record{{}}); err == nil {
		t.Error("a key that was never written was not detected")
	}
}
