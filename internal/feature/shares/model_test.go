package shares

import (
	"context"
	"maps"
	"slices"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
)

// model is a Store that keeps only sizes, so that a generated flood takes milliseconds.
type model struct {
	objects map[string]modelObject
	// history holds the superseded revisions, oldest first.
	history                 []superseded
	revision, compacted     int64
	liveBytes, historyBytes int64
	leasedBytes             int64
	// log holds the changes of all revisions.
	log    []mvcc.Resize
	sorted []string // the keys at the start of the last scan
}

// modelObject shares its value with other objects.
type modelObject struct {
	value  []byte
	leased bool
}

type superseded struct {
	key       string
	at, bytes int64
}

func (m *model) footprintOf(key string) mvcc.Footprint {
	o, exists := m.objects[key]
	if !exists {
		return mvcc.Footprint{}
	}
	return mvcc.FootprintOf(key, int64(len(o.value)), o.leased)
}

// change puts a key, or deletes it if value is nil.
func (m *model) change(key string, value []byte, leased bool) mvcc.Resize {
	m.revision++
	r := mvcc.Resize{Key: key, Revision: m.revision, Old: m.footprintOf(key), Value: value}
	m.objects[key] = modelObject{value, leased}
	if value == nil {
		delete(m.objects, key)
	}
	r.New = m.footprintOf(key)
	m.liveBytes += r.New.Bytes - r.Old.Bytes
	m.leasedBytes += tallyOf(key, r.New).minus(tallyOf(key, r.Old)).Held[memoryPool]
	if r.Old.Bytes > 0 {
		m.history = append(m.history, superseded{key, m.revision, r.Old.Bytes})
		m.historyBytes += r.Old.Bytes
	}
	m.log = append(m.log, r)
	return r
}

func (m *model) compact(revision int64) {
	for len(m.history) > 0 && m.history[0].at <= revision {
		m.historyBytes -= m.history[0].bytes
		m.history = m.history[1:]
	}
	m.compacted = max(m.compacted, revision)
}

func (m *model) CompactRevision() int64 { return m.compacted }
func (m *model) HistoryBytes() int64    { return m.historyBytes }
func (m *model) Quotas() []store.Quota  { return nil }
func (m *model) Revision() int64        { return m.revision }
func (m *model) SizeBytes() int64       { return m.liveBytes + m.historyBytes }

func (m *model) Children(req mvcc.ListRequest) (*mvcc.Listing, error) {
	page, keys := new(mvcc.Listing), []string{req.Prefix}
	if req.Limit > 1 {
		if req.From == "" {
			m.sorted = slices.Sorted(maps.Keys(m.objects))
		}
		keys = m.sorted[sort.SearchStrings(m.sorted, req.From):]
	}
	if len(keys) > req.Limit {
		page.More, page.Next, keys = true, keys[req.Limit], keys[:req.Limit]
	}
	for _, key := range keys {
		if o, exists := m.objects[key]; exists {
			child := mvcc.Child{Name: key, SizeBytes: int64(len(o.value)), Leased: o.leased}
			page.Children = append(page.Children, child)
		}
	}
	return page, nil
}

func (m *model) Range(_ context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	resp := new(pb.RangeResponse)
	if o, exists := m.objects[string(req.Key)]; exists {
		resp.Kvs = []*mvccpb.KeyValue{{Key: req.Key, Value: o.value}}
	}
	return resp, nil
}

func (m *model) RevisionKeeping(keepBytes int64) (revision int64, _ error) {
	left := m.historyBytes
	for _, s := range m.history {
		if left <= keepBytes {
			break
		}
		left -= s.bytes
		revision = s.at
	}
	return revision, nil
}

func (m *model) SampleHistory(n int) (keys []string, bytesEach int64, _ error) {
	bytesEach = m.historyBytes/int64(n) + 1
	var passed int64
	for _, s := range m.history {
		passed += s.bytes
		for int64(len(keys)+1)*bytesEach <= passed {
			keys = append(keys, s.key)
		}
	}
	return keys, bytesEach, nil
}
