package shares

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	quota     = 4 << 20
	prefix    = "/tenant.io/a/"
	reports   = "example.com/reports/"
	encrypted = "k8s:enc:aesgcm:v1:"
	lease     = "leases/kube-node-lease/a"
	deleting  = `{"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"}}`
)

// fixture is a guard of a real store, to which it applies the admitted writes.
type fixture struct {
	*Guard
	t     *testing.T
	store *store.Store
}

func newFixture(t *testing.T) *fixture {
	opts := store.Options{FS: vfs.NewMem(), Dir: "state"}
	at := group.Position{Index: 1, Term: 1}
	at.Config.Voters = []group.MemberID{1}
	err := store.Create(opts, at, []store.Member{{ID: 1, PeerURLs: []string{"http://h:1"}}})
	s, openErr := store.Open(opts)
	if err := errors.Join(err, openErr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	f := &fixture{t: t, store: s}
	f.Guard = New(Config{
		Store: s, Quota: func() int64 { return quota }, Logger: slog.New(slog.DiscardHandler),
		Autopilot: func() bool { return false }, MayCompact: func() bool { return true },
		HasRetention: func() bool { return false },
		Propose: func(_ context.Context, req *pb.InternalRaftRequest) error {
			f.apply(req.Compaction)
			return nil
		},
	})
	return f
}

func newKubernetes(t *testing.T) *fixture {
	f := newFixture(t)
	f.mustPut("prioritylevelconfigurations/catch-all", "")
	return f
}

// withKubernetes runs a subtest with a fake clock, because a write may wait for watchGrace.
func withKubernetes(t *testing.T, name string, test func(*testing.T, *fixture)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, newKubernetes(t)) })
	})
}

func (f *fixture) apply(req proto.Message) {
	data, err := command.EncodeAs(req, nil, nil, nil)
	at := f.store.Position()
	at.Index++
	entries := []group.Entry{{Index: at.Index, Term: at.Term, Commands: [][]byte{data}}}
	if err := errors.Join(err, f.store.Apply(entries, at)); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) put(key, value string) error {
	return f.putKey(f.t.Context(), prefix+key, value)
}

func (f *fixture) putKey(ctx context.Context, key, value string) error {
	req := &pb.PutRequest{Key: []byte(key), Value: []byte(value)}
	cost := command.Cost(req)
	if !f.TryReserve(cost) {
		if err := f.Reserve(ctx, req, cost); err != nil {
			return err
		}
	}
	defer f.Release(cost)
	f.apply(req)
	return nil
}

func (f *fixture) mustPut(key, value string) {
	f.t.Helper()
	if err := f.put(key, value); err != nil {
		f.t.Fatalf("%s at %d%% of the quota: %v", key, f.usedPercent(), err)
	}
}

func (f *fixture) usedPercent() int64 { return f.store.SizeBytes() * 100 / quota }

// flood writes a number of objects of each resource in turn, until all resources are rejected.
func (f *fixture) flood(objects int, value string, resources ...string) {
	for i, accepted := 0, true; accepted; i++ {
		accepted = false
		for _, r := range resources {
			err := f.put(fmt.Sprint(r, i%objects), value)
			if err != nil && !errors.Is(err, store.ErrNoSpace) {
				f.t.Fatal(err)
			}
			accepted = accepted || err == nil
		}
		if f.usedPercent() >= 100 || i > 10_000 {
			f.t.Fatalf("%v were not stopped", resources)
		}
	}
}

func kib(n int) string { return strings.Repeat("x", n<<10) }

func TestOnlyTheFloodIsRejected(t *testing.T) {
	const unlimited = 1 << 30
	for name, fill := range map[string]func(*fixture){
		"many objects":      func(f *fixture) { f.flood(unlimited, kib(1), reports) },
		"large objects":     func(f *fixture) { f.flood(unlimited, kib(64), reports) },
		"updates":           func(f *fixture) { f.flood(1, kib(16), reports) },
		"encrypted updates": func(f *fixture) { f.flood(20, encrypted+kib(16), reports) },
		"updates of an object that is being deleted": func(f *fixture) {
			f.flood(1, deleting+kib(16), reports)
		},
		"several floods": func(f *fixture) {
			f.flood(unlimited, kib(8), reports, "a.io/runs/", "configmaps/")
		},
		"one flood after another": func(f *fixture) {
			for _, r := range []string{reports, "a.io/runs/", "configmaps/", "b.io/scans/"} {
				f.flood(unlimited, kib(8), r)
			}
		},
		"updates beside many objects": func(f *fixture) {
			for i := range 200 {
				f.mustPut(fmt.Sprint("a.io/runs/", i), kib(16))
			}
			f.flood(1, kib(8), reports)
			if f.store.CompactRevision() > 0 {
				f.t.Error("the flood was compacted")
			}
		},
		"beside more pods": func(f *fixture) {
			for i := range 150 {
				f.mustPut(fmt.Sprint("pods/large/", i), kib(16))
			}
			f.flood(unlimited, kib(8), reports)
		},
	} {
		withKubernetes(t, name, func(t *testing.T, f *fixture) {
			fill(f)
			if f.usedPercent() < 90 {
				t.Errorf("the flood was stopped at %d%%", f.usedPercent())
			}
			if got := f.Observe(); len(got) != 1 || got[0].Code != health.ResourceRejected {
				t.Errorf("findings: %v", got)
			}
			for _, key := range []string{"pods/a/b", "events/a/b", "secrets/a/b", "no-resource"} {
				f.mustPut(key, kib(2))
			}
			for range 600 { // their history alone would exceed the quota
				f.mustPut(lease, kib(1))
			}
		})
	}
}

// objectStarts has the first bytes of objects that may have a deletion timestamp.
var objectStarts = map[string]string{"plain": deleting, "encrypted": encrypted}

func TestAllObjectsOfAFloodCanBeMarkedAndDeleted(t *testing.T) {
	for name, start := range objectStarts {
		withKubernetes(t, name, func(t *testing.T, f *fixture) {
			f.flood(1000, kib(16), reports)
			if f.put(reports+"new", start+kib(16)) == nil ||
				f.put(reports+"0", start+kib(32)) == nil {
				t.Errorf("%s: growth was taken for a deletion", start)
			}
			objects := f.Resources()[0].Objects
			for i := range objects {
				f.mustPut(fmt.Sprint(reports, i), start+kib(16))
			}
			for i := range objects {
				f.apply(&pb.DeleteRangeRequest{Key: fmt.Append(nil, prefix, reports, i)})
			}
			f.apply(&pb.CompactionRequest{Revision: f.store.Revision()})
			f.mustPut(reports+"new", kib(16))
			f.refresh(t.Context())
			if got := f.Observe(); got != nil {
				t.Errorf("findings after the cleanup: %v", got)
			}
		})
	}
}

// TestFinalizerCanBeRemovedAfterOtherStepsAreRejected covers objects whose deletion timestamps, or
// whose small encrypted updates, have used up the space for the steps of a deletion.
func TestFinalizerCanBeRemovedAfterOtherStepsAreRejected(t *testing.T) {
	for name, start := range objectStarts {
		withKubernetes(t, name, func(t *testing.T, f *fixture) {
			f.flood(2000, kib(4), reports)
			marked := start + kib(4) + strings.Repeat("f", 400)
			objects := 0
			for f.put(fmt.Sprint(reports, objects), marked) == nil {
				objects++
			}
			if f.usedPercent() < cleanupLimit-1 {
				t.Fatalf("%s: %d objects were marked at %d%%", start, objects, f.usedPercent())
			}
			for i := range objects {
				f.mustPut(fmt.Sprint(reports, i), marked[:len(marked)-20])
			}
			f.mustPut("pods/a/b", kib(2))
		})
	}
}

// objectEncoders return an object with some finalizers, and some other bytes.
var objectEncoders = map[string]func(finalizers, otherBytes int) string{
	"JSON": func(finalizers, otherBytes int) string {
		return `{"metadata":{"finalizers":[` + strings.Repeat(`"a.io/b",`, finalizers) +
			`]},"a":"` + strings.Repeat("x", otherBytes) + `"}`
	},
	"protobuf": func(finalizers, otherBytes int) string {
		field := func(number protowire.Number, value string) string {
			tag := protowire.AppendTag(nil, number, protowire.BytesType)
			return string(protowire.AppendString(tag, value))
		}
		metadata := field(1, "name") + strings.Repeat(field(14, "a.io/b"), finalizers)
		return "k8s\x00" + field(2, field(1, metadata)+field(2, strings.Repeat("x", otherBytes)))
	},
}

func TestFinalizerCanBeRemovedWithoutATimestamp(t *testing.T) {
	for name, encode := range objectEncoders {
		withKubernetes(t, name, func(t *testing.T, f *fixture) {
			f.flood(1000, encode(2, 16_000), reports)
			f.mustPut(reports+"0", encode(1, 16_000))
			f.mustPut(reports+"0", encode(0, 16_000))
			if f.put(reports+"1", encode(2, 15_900)) == nil {
				t.Error("another update was taken for the removal of a finalizer")
			}
		})
	}
}

func FuzzFinalizerBytes(f *testing.F) {
	for _, encode := range objectEncoders {
		f.Add([]byte(encode(2, 10)))
	}
	f.Fuzz(func(t *testing.T, object []byte) {
		if n := finalizerBytes(object); n < 0 || n > len(object) {
			t.Errorf("%d bytes of finalizers in %q", n, object)
		}
	})
}

// TestEncryptedUpdatesOfAnySizeEnd covers updates that look like the steps of a deletion.
func TestEncryptedUpdatesOfAnySizeEnd(t *testing.T) {
	withKubernetes(t, "growing and shrinking", func(t *testing.T, f *fixture) {
		object := encrypted + kib(16)
		f.flood(1000, object, reports)
		admitted := 0
		for i := range 100 {
			if f.put(reports+"0", object+strings.Repeat("x", (i+1)%2*100)) == nil {
				admitted++
			}
		}
		if admitted < 2*maxGrowingSteps || admitted > 3*maxGrowingSteps {
			t.Errorf("%d updates were admitted", admitted)
		}
		time.Sleep(stepsInterval)
		f.refresh(t.Context())
		f.mustPut(reports+"0", object+strings.Repeat("x", 100))
	})
	for name, objects := range map[string]int{"much history": 3, "many objects": 1000} {
		withKubernetes(t, name, func(t *testing.T, f *fixture) {
			object := encrypted + kib(16)
			f.flood(objects, object, reports)
			f.flood(3, object, reports)
			if f.store.CompactRevision() > 0 {
				t.Error("the flood was compacted")
			}
			f.mustPut(reports+"0", object+strings.Repeat("t", minTimestampBytes))
		})
	}
}

func TestOneResourceCanUse90Percent(t *testing.T) {
	for _, r := range []string{reports, "secrets/a/", "pods/a/", "events/a/"} {
		withKubernetes(t, r, func(t *testing.T, f *fixture) {
			for i := range quota*90/100/(16<<10) + 1 {
				f.mustPut(fmt.Sprint(r, i), kib(16))
			}
			f.mustPut(r+"0", kib(16))
		})
	}
}

func TestOtherKeysAreLimitedOnlyByTheQuota(t *testing.T) {
	for name, objects := range map[string]int{"new keys": 1000, "updates": 1} {
		withKubernetes(t, name, func(t *testing.T, f *fixture) {
			for i := 0; f.usedPercent() < 100; i++ {
				err := f.putKey(t.Context(), fmt.Sprint("/app/", i%objects), kib(16))
				if err != nil || f.store.CompactRevision() > 0 {
					t.Fatalf("at %d%%: %v, compacted at %d", f.usedPercent(), err,
						f.store.CompactRevision())
				}
			}
		})
	}
}

func TestFloodOfEventsStopsNoOtherResource(t *testing.T) {
	f := newKubernetes(t)
	f.mustPut("secrets/a/large", kib(400))
	f.flood(1000, kib(8), "events/a/")
	f.mustPut("secrets/a/b", kib(8))
	f.mustPut("pods/a/b", kib(8))
}

func TestWritesInFlightCount(t *testing.T) {
	f := newKubernetes(t)
	f.mustPut(reports+"0", kib(3500))
	if !f.TryReserve(200<<10) || f.put(reports+"1", kib(200)) == nil {
		t.Fatal("two writes were given the same space")
	}
	f.Release(200 << 10)
	f.mustPut(reports+"1", kib(200))
}

// withQuota is a store that has one prefix quota.
type withQuota struct {
	Store
	prefix string
}

func (s withQuota) Quotas() []store.Quota { return []store.Quota{{Prefix: s.prefix}} }

func TestKeysWithoutAShare(t *testing.T) {
	for quotaPrefix, wins := range map[string]bool{prefix + reports: true, prefix: false} {
		f := newKubernetes(t)
		f.Store = withQuota{f.store, quotaPrefix}
		if err := f.put(reports+"0", kib(4000)); (err == nil) != wins {
			t.Errorf("with a quota on %s: %v", quotaPrefix, err)
		}
	}
	f := newFixture(t)
	for range 40 {
		f.mustPut(reports+"0", kib(102))
	}
	if f.store.CompactRevision() > 0 || f.Observe() != nil {
		t.Error("a store without Kubernetes was compacted or reported")
	}
}

func TestResourceIsReportedBeforeItIsRejected(t *testing.T) {
	f := newKubernetes(t)
	f.refresh(t.Context())
	f.mustPut(reports+"0", kib(1024))
	if _, err := f.measureLocked(t.Context()); err != nil {
		t.Fatal(err)
	}
	const want = `"reports.example.com" holds 25% of the quota (1.0 MiB, of which 0 B is ` +
		"history), and is growing by "
	got := f.Observe()
	if len(got) != 1 || got[0].Code != health.ResourceGrowing ||
		!strings.HasPrefix(got[0].Detail, want) {
		t.Errorf("findings: %v", got)
	}
}

func TestFindingDoesNotBlameAVictim(t *testing.T) {
	for key, want := range map[string]string{
		prefix + reports + "0": `"reports.example.com" holds`, "/app/a": "other keys fill",
	} {
		f := newKubernetes(t)
		f.mustPut(lease, kib(1))
		f.apply(&pb.PutRequest{Key: []byte(key), Value: make([]byte, quota)})
		err := f.put(lease, kib(1))
		got := f.Observe()
		if err == nil || len(got) != 1 || !strings.Contains(got[0].Detail, want) {
			t.Errorf("%s: renewal: %v, findings: %v", key, err, got)
		}
	}
}

func TestResourceNames(t *testing.T) {
	var p prefixes
	for _, key := range []string{
		"/r/a.io/leases/kube-node-lease/a", "/r/prioritylevelconfigurations/catch-all",
		"/r/secrets/prioritylevelconfigurations/catch-all", "/k.io/b/leases/kube-node-lease/a",
	} {
		p = p.discover(key)
	}
	for key, want := range map[string]string{
		"/r/pods/a/b": "pods", "/r/minions/a.b": "nodes", "/r/services/specs/a/b": "services",
		"/r/a.io/leases/a": "leases.a.io", "/r/secrets/a/b": "secrets", "/k.io/b/pods/a": "pods",
		"/r/": "", "/r/health": "", "/r/a.io/b": "", "/s/pods/a/b": "", "compact_rev_key": "",
		"/r/" + kib(1) + "/a": "", "/r/a.io/" + kib(1) + "/a": "",
	} {
		if r, ok := p.resourceOf(key); r.name() != want || ok != (want != "") {
			t.Errorf("%s: got %q, want %q", key, r.name(), want)
		}
	}
}

func FuzzResourceOf(f *testing.F) {
	f.Add("/r/leases/kube-node-lease/a", "/r/a.io/b/c")
	f.Add("/leases/kube-node-lease/", "///")
	f.Fuzz(func(t *testing.T, marker, key string) {
		p := prefixes(nil).discover(marker)
		r, ok := p.resourceOf(key)
		if ok && (!strings.HasPrefix(key, r.keyPrefix) || r.etcdPrefix() != p[0]) {
			t.Errorf("%q under %q: %+v", key, p, r)
		}
	})
}
