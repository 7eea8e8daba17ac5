package serializable

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/kvorum/kvorum/internal/hammer/history"
)

// version is one write to a key, as inferred from the history.
type version struct {
	revision int64
	value    string
	deleted  bool
	by       *history.Operation
}

// versionIndex is the store's content over time, as inferred from a history.
type versionIndex struct {
	all history.History
	// writers maps each value to the index of the operation that wrote it.
	writers map[string]int
	// versions holds the known writes of each key, in revision order.
	versions map[string][]version
}

func newVersionIndex(h history.History) (*versionIndex, error) {
	writers, err := h.Validate()
	if err != nil {
		return nil, err
	}
	versions, err := versionsByKey(h)
	if err != nil {
		return nil, err
	}
	return &versionIndex{h, writers, versions}, nil
}

// Snapshots checks that every read, including stale ones, returns the last write to each key at or
// before the read's revision. A write with an unknown outcome counts if its value was observed.
func Snapshots(h history.History) error {
	p, err := newVersionIndex(h)
	if err != nil {
		return err
	}
	keys := slices.Sorted(maps.Keys(p.versions))
	for i := range h {
		o := &h[i]
		if o.Outcome != history.Done || o.Writes() {
			continue
		}
		for _, kv := range o.KVs {
			if !o.Covers(kv.Key) {
				return history.NewViolation("snapshots", []*history.Operation{o},
					"a read returned key %q, which is outside the requested range", kv.Key)
			}
			if kv.ModRevision > o.Revision {
				return history.NewViolation("snapshots", []*history.Operation{o},
					"a read at revision %d returned key %q with the later mod revision %d",
					o.Revision, kv.Key,
					kv.ModRevision)
			}
		}
		for _, key := range keys {
			if !o.Covers(key) {
				continue
			}
			if v := p.checkKey(o, key, o.Return); v != nil {
				return v
			}
		}
	}
	return nil
}

// versionsByKey collects the known writes of each key in revision order, and checks that a key has
// one value per revision.
func versionsByKey(h history.History) (map[string][]version, error) {
	versions := map[string][]version{}
	for i := range h {
		o := &h[i]
		if o.Outcome != history.Done {
			continue
		}
		if o.Wrote() {
			versions[o.Key] = append(versions[o.Key], version{
				o.Revision, o.Value, o.Kind == history.Delete, o,
			})
		}
		for _, kv := range o.KVs {
			versions[kv.Key] = append(versions[kv.Key], version{kv.ModRevision, kv.Value, false, o})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(versions)) {
		list := versions[key]
		slices.SortStableFunc(list, func(a, b version) int {
			return cmp.Compare(a.revision, b.revision)
		})
		for i := 1; i < len(list); i++ {
			a, b := list[i-1], list[i]
			if a.revision == b.revision && (a.value != b.value || a.deleted != b.deleted) {
				return nil, history.NewViolation("snapshots", []*history.Operation{a.by, b.by},
					"key %q has two different values at revision %d", key, a.revision)
			}
		}
		versions[key] = slices.CompactFunc(list, func(a, b version) bool {
			return a.revision == b.revision
		})
	}
	return versions, nil
}

// checkKey compares what o returned for key with the last known write at or before o's revision.
// before is the time by which the read completed.
func (p *versionIndex) checkKey(o *history.Operation, key string, before int64) *history.Violation {
	revision, list := o.Revision, p.versions[key]
	n, found := slices.BinarySearchFunc(list, revision, func(v version, r int64) int {
		return cmp.Compare(v.revision, r)
	})
	if found {
		n++
	}
	kv, present := o.Find(key)
	if n == 0 { // any key that o returned is itself among the versions
		return nil
	}
	last := list[n-1]
	switch {
	case present && last.revision != kv.ModRevision:
		return history.NewViolation("snapshots", []*history.Operation{last.by, o},
			"key %q at revision %d has mod revision %d, although it was written at revision %d",
			key,
			revision, kv.ModRevision, last.revision)
	case present:
		return p.checkOrigin(o, kv, before)
	case !last.deleted && !mayBeDeleted(key, before, p.all):
		return history.NewViolation("snapshots", []*history.Operation{last.by, o},
			"key %q is missing at revision %d, although it was written at revision %d", key,
			revision, last.revision)
	}
	return nil
}

// checkOrigin checks that kv, which o returned, matches a write in the history.
func (p *versionIndex) checkOrigin(
	o *history.Operation, kv history.KV, before int64,
) *history.Violation {
	at, ok := p.writers[kv.Value]
	if !ok {
		return history.NewViolation("snapshots", []*history.Operation{o},
			"key %q has the value %q, which no client wrote", kv.Key, kv.Value)
	}
	w := &p.all[at]
	if w.Key == kv.Key && w.Call <= before && (w.Outcome == history.Unknown ||
		w.Wrote() && w.Revision == kv.ModRevision) {
		return nil
	}
	return history.NewViolation("snapshots", []*history.Operation{w, o},
		"key %q has the value %q at mod revision %d, which does not match the write of that value",
		kv.Key, kv.Value,
		kv.ModRevision)
}

// mayBeDeleted reports whether a delete with an unknown outcome may have removed key before the
// given time.
func mayBeDeleted(key string, before int64, h history.History) bool {
	return slices.ContainsFunc(h, func(o history.Operation) bool {
		return o.Outcome == history.Unknown && o.Kind == history.Delete && o.Covers(key) &&
			o.Call <= before
	})
}

// Acknowledged checks the final content of the store at revision against the history. Every
// acknowledged write must be present, unless a later write replaced it. It returns a *Violation for
// a lost write.
func Acknowledged(h history.History, final []history.KV, revision int64) error {
	read := history.Operation{
		Client: -1, Kind: history.Range, Key: "", End: "\xff\xff\xff\xff", Outcome: history.Done,
		Revision: revision, KVs: final,
	}
	for i := range h {
		if o := &h[i]; o.Wrote() && o.Revision > revision {
			return history.NewViolation("acknowledged", []*history.Operation{o},
				"the store's final revision %d is lower than that of an acknowledged write",
				revision)
		}
	}
	p, err := newVersionIndex(append(slices.Clone(h), read))
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(p.versions)) {
		if v := p.checkKey(&read, key, math.MaxInt64); v != nil {
			v.Check = "acknowledged"
			return v
		}
	}
	return nil
}
