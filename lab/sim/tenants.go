package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/group"
)

// tenantModel is a reference model of the feature level, of attribution and of prefix quotas
// (invariants R35 to R37). It evaluates every command once, in log order, and covers the clients'
// keys. It counts the usage from scratch each time.
type tenantModel struct {
	level  uint64
	quotas map[string]command.QuotaChange
	// bases holds the size of each quota that deletions in Kubernetes may double.
	bases map[string]int64
	keys  map[string]modelKey
	// expected maps the value of each compare-and-put to the value that it replaces, or to "" if
	// the key must not exist. Values are unique, so the model needs no revisions.
	expected map[string]string
	catalog  store.Catalog
}

// deletionMark makes a value look like a Kubernetes object that is being deleted.
const deletionMark = `"deletionTimestamp":"`

// modelKey is the latest change of an existing key.
type modelKey struct{ value, attribution string }

func newTenantModel() tenantModel {
	return tenantModel{
		quotas: map[string]command.QuotaChange{}, keys: map[string]modelKey{},
		expected: map[string]string{}, bases: map[string]int64{},
		catalog: store.Catalog{Records: map[uint64]string{}},
	}
}

// attribute adds an attribution to a client's write. Unlike a real member, it does so at any
// feature level, because the state machine alone must decide whether to store it.
func (w *world) attribute(r *request) {
	if !w.profile.tenants {
		return
	}
	if r.op.Kind == history.CompareAndPut {
		w.authModel.tenants.expected[r.op.Value] = r.op.ExpectValue
	}
	r.command = command.AppendAttribution(r.command, attribution.Append(nil, &attribution.Source{
		Time: time.Unix(0, int64(w.now)), User: fmt.Sprint("client", r.op.Client),
	}))
}

// markDeletion treats some writes as those of compressed Kubernetes objects that are being deleted.
// Unlike a real member, it starts one feature level early, where the mark must have no effect.
func (w *world) markDeletion(r *request) {
	if w.authModel.tenants.level >= level.CompressedObjects-1 && len(r.op.Value)%2 == 1 {
		r.command = command.AppendDeletionMark(r.command)
	}
}

// compress compresses a client's write once m has reached the feature level for that. Unlike a real
// member, it does so for commands of any size.
func (w *world) compress(m *member, r *request) {
	s, ok := m.users.(statemachine.StoreMachine)
	if !ok || s.FeatureLevel() < level.Compression {
		return
	}
	size := len(r.command)
	if r.command = command.Compress(r.command); len(r.command) < size {
		w.counts[CompressedCommands]++
	}
}

// evaluate applies a command that has passed authorization. It returns false if a quota must reject
// the command. config is the index of the current configuration.
func (t *tenantModel) evaluate(req *pb.InternalRaftRequest, config group.Index) bool {
	ext, _ := command.ExtensionOf(req)
	put := req.Put
	if req.Txn != nil && !strings.HasPrefix(keyOf(req), lockName) {
		put = req.Txn.Success[0].GetRequestPut()
		if t.expected[string(put.Value)] != t.keys[string(put.Key)].value {
			return true // the compare fails
		}
	}
	switch {
	case ext.Upgrade.Level != 0 && ext.Upgrade.ConfigIndex == config:
		t.level = max(t.level, ext.Upgrade.Level)
	case ext.Quota != nil && ext.Quota.Deletes():
		delete(t.quotas, ext.Quota.Prefix)
	case ext.Quota != nil && t.level > 0:
		t.quotas[ext.Quota.Prefix], t.bases[ext.Quota.Prefix] = *ext.Quota, ext.Quota.MaxBytes
		if t.level >= 2 {
			t.bases[ext.Quota.Prefix] = max(ext.Quota.MaxBytes,
				usageOf(t.keys, ext.Quota.Prefix).Bytes)
		}
	case ext.Catalog != nil && t.level >= 2 && ext.Catalog.IfVersion == t.catalog.Version:
		t.catalog.Version++
		t.catalog.Records[ext.Catalog.ID] = string(ext.Catalog.Record)
	case req.DeleteRange != nil:
		delete(t.keys, string(req.DeleteRange.Key))
	case put != nil && strings.HasPrefix(string(put.Key), lowestKey):
		if t.level == 0 {
			ext.Attribution = nil
		}
		next := maps.Clone(t.keys)
		next[string(put.Key)] = modelKey{string(put.Value), string(ext.Attribution)}
		isDeleting := (t.level >= 2 && strings.Contains(string(put.Value), deletionMark)) ||
			(t.level >= 6 && ext.DeletionMark)
		for prefix, q := range t.quotas {
			was, is := usageOf(t.keys, prefix), usageOf(next, prefix)
			if isDeleting && is.Keys == was.Keys &&
				is.Bytes <= min(was.Bytes, 2*t.bases[prefix])+4<<10 {
				continue
			}
			if q.MaxKeys > 0 && is.Keys > max(was.Keys, q.MaxKeys) ||
				q.MaxBytes > 0 && is.Bytes > max(was.Bytes, q.MaxBytes) {
				return false
			}
		}
		t.keys = next
	}
	return true
}

func usageOf(keys map[string]modelKey, prefix string) (u mvcc.Usage) {
	for key, k := range keys {
		if strings.HasPrefix(key, prefix) {
			u = u.Add(mvcc.Usage{Keys: 1, Bytes: int64(len(key) + len(k.value))})
		}
	}
	return u
}

// compare returns an error if a store that has applied the same commands differs from the model.
func (t *tenantModel) compare(s *store.Store) error {
	if c := s.Catalog(); c.Version != t.catalog.Version ||
		!maps.Equal(c.Records, t.catalog.Records) {
		return fmt.Errorf("catalog %v, expected %v", c, t.catalog)
	}
	quotas := s.Quotas()
	if s.FeatureLevel() != t.level || len(quotas) != len(t.quotas) {
		return fmt.Errorf("feature level %d and quotas %+v, expected %d and %+v", s.FeatureLevel(),
			quotas, t.level, t.quotas)
	}
	for _, q := range quotas {
		if want, usage := t.quotas[q.Prefix], usageOf(t.keys, q.Prefix); q.Usage != usage ||
			q.MaxKeys != want.MaxKeys || q.MaxBytes != want.MaxBytes {
			return fmt.Errorf("quota %+v, expected %+v with the usage %+v", q, want, usage)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(t.keys)) {
		changes, _, err := s.KeyHistory(mvcc.HistoryRequest{Key: key, Limit: 1})
		if want := t.keys[key].attribution; err != nil || len(changes) == 0 ||
			changes[0].Attribution != want {
			return errors.Join(err, fmt.Errorf("the latest change of %q is %#v, expected the "+
				"attribution %q", key, changes, want))
		}
	}
	return nil
}

// tenantAdmin raises the feature level, and changes quotas and the catalog, at random times.
type tenantAdmin struct{ w *world }

func (g tenantAdmin) schedule() {
	w := g.w
	w.after(drawMean(w.rng, 500*time.Millisecond), func() {
		m := pick(w.rng, w.active...)
		if !m.serves() {
			g.schedule()
			return
		}
		r := &request{op: history.Operation{Kind: statemachine.KindAuth, Node: m.id.String()}}
		r.done = func(history.Operation) { g.schedule() }
		if r.command = g.draw(m); r.command == nil {
			g.schedule()
			return
		}
		m.requests.add(m, r, writeTimeout)
	})
}

// draw returns the next command to submit at m, or nil for none. During healing, it deletes the
// quotas, so that writes can succeed.
func (g tenantAdmin) draw(m *member) []byte {
	w, model := g.w, &g.w.authModel.tenants
	q := &command.QuotaChange{Prefix: lowestKey + pick(w.rng, "", "", "0", "1")}
	switch n := w.rng.IntN(8); {
	case w.healing && len(model.quotas) == 0:
		return nil
	case w.healing:
		q.Prefix = slices.Sorted(maps.Keys(model.quotas))[0]
	case n == 0 || n < 4 && model.level == 0 || n == 1 && model.level == 1:
		config := pick(w.rng, m.driver.Position().ConfigIndex, m.driver.Position().ConfigIndex, 0)
		return command.EncodeUpgrade(command.Upgrade{
			Level: min(model.level+1, level.Max), ConfigIndex: config,
		})
	case n < 6:
		q.MaxKeys = w.rng.Int64N(int64(w.profile.keys) + 1)
		q.MaxBytes = w.rng.Int64N(2) * w.rng.Int64N(int64(w.profile.keys*w.profile.valueBytes))
	}
	req, ext := new(pb.InternalRaftRequest), command.Extension{Quota: q}
	// Without a quota to delete, change the catalog instead. m's copy of it may be outdated.
	if q.Deletes() && !w.healing && len(model.quotas) == 0 {
		version := m.users.(statemachine.StoreMachine).Store.Catalog().Version
		ext = command.Extension{Catalog: &command.CatalogChange{
			IfVersion: version, ID: version % 3, Record: fmt.Append(nil, w.now),
		}}
	}
	command.SetExtension(req, ext)
	statemachine.Sign(req, w.asRoot(m))
	return statemachine.Encode(req)
}
