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
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/testutil/kubetest"
	"github.com/kvorum/kvorum/internal/util/disk"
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
		FS: opts.FS, LeasedKeyMemory: func() int64 { return 0 },
		Store: s, Quota: func() int64 { return quota }, Logger: slog.New(slog.DiscardHandler),
		Autopilot: func() bool { return false }, MayCompact: func() bool { return true },
		HasRetention: func() bool { return false },
		Propose: func(_ context.Context, req *pb.InternalRaftRequest) error {
			f.apply(req.Compaction)
			return nil
		},
	})
	s.ObserveSizes(func(r mvcc.Resize) { f.Resized(r) }) // a restart replaces the guard
	f.Open()
	return f
}

// tick runs the periodic tasks.
func (f *fixture) tick() {
	f.scanIfDue(f.t.Context())
	f.refresh(f.t.Context())
}

// restart replaces the guard, as after a crash.
func (f *fixture) restart() {
	f.Guard = New(f.Config)
	f.Open()
}

// finding returns the code and the detail of the only finding, or "".
func (f *fixture) finding() string {
	for _, o := range f.Observe() {
		return fmt.Sprint(o.Code, ": ", o.Detail)
	}
	return ""
}

func (f *fixture) expectFinding(code health.Code, detail string) {
	f.t.Helper()
	if got := f.finding(); !strings.HasPrefix(got, fmt.Sprint(code, ": ", detail)) {
		f.t.Errorf("got the finding %q, want %s: %s", got, code, detail)
	}
}

// hold creates objects that take a percentage of the quota.
func (f *fixture) hold(resource string, percent int) {
	for i := range quota * percent / 100 / (16 << 10) {
		f.mustPut(fmt.Sprint(resource, i), kib(16))
	}
}

func newKubernetes(t *testing.T) *fixture {
	f := newFixture(t)
	f.mustPut("prioritylevelconfigurations/catch-all", "")
	f.tick()
	return f
}

// withKubernetes runs a subtest with a fake clock, because a write may wait for space.WatchGrace.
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
	return f.write(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
}

func (f *fixture) write(ctx context.Context, req *pb.PutRequest) error {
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
		},
		"beside far more Secrets": func(f *fixture) {
			f.hold("secrets/helm/", 88)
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
			if err := f.renew(); err != nil {
				t.Errorf("a renewal at %d%%: %v", f.usedPercent(), err)
			}
		})
	}
}

// objectStarts has the first bytes of objects that may have a deletion timestamp.
// Only the start of the compressed object is in its frame, so that a test can choose the size.
var objectStarts = map[string]string{
	"plain": deleting, "encrypted": encrypted, "compressed": kubetest.Compress(deleting + kib(1)),
}

func TestAllObjectsOfAFloodCanBeMarkedAndDeleted(t *testing.T) {
	for name, start := range objectStarts {
		withKubernetes(t, name, func(t *testing.T, f *fixture) {
			f.flood(1000, kib(16), reports)
			if f.put(reports+"new", start+kib(16)) == nil ||
				f.put(reports+"0", start+kib(48)) == nil {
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
			f.tick()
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
			if marks := objects * (len(marked) - 4<<10); marks < quota*floodPercent/100*9/10 {
				t.Fatalf("%s: only %d objects were marked", start, objects)
			}
			for i := range objects {
				f.mustPut(fmt.Sprint(reports, i), marked[:len(marked)-20])
			}
			f.mustPut("pods/a/b", kib(2))
		})
	}
}

func TestCompressedUpdatesLeaveSpaceForDeletions(t *testing.T) {
	withKubernetes(t, "JSON", func(t *testing.T, f *fixture) {
		f.flood(2000, kib(4), reports)
		enlarged := kubetest.Compress(kib(1)) + kib(4) + strings.Repeat("f", 400)
		objects := 0
		for f.put(fmt.Sprint(reports, objects), enlarged) == nil {
			objects++
		}
		marked := objectStarts["compressed"] + kib(4) + strings.Repeat("f", 400)
		f.mustPut(fmt.Sprint(reports, objects), marked)
	})
}

// TestFinalizerCanBeRemovedWithoutATimestamp uses an object that is rewritten rapidly. Its encoding
// does not matter.
func TestFinalizerCanBeRemovedWithoutATimestamp(t *testing.T) {
	withKubernetes(t, "CBOR", func(t *testing.T, f *fixture) {
		object := "\xd9\xd9\xf7" + kib(16)
		f.flood(1, object+"a.io/finalizer", reports)
		f.mustPut(reports+"0", object)
	})
}

func TestEncryptedUpdatesThatGrowAndShrinkEnd(t *testing.T) {
	withKubernetes(t, "one object", func(t *testing.T, f *fixture) {
		object := encrypted + kib(16)
		f.flood(1, object, reports)
		admitted := 0
		for i := range 100 {
			if f.put(reports+"0", object+strings.Repeat("x", (i+1)%2*100)) == nil {
				admitted++
			}
		}
		if admitted != 2*floodUpdates {
			t.Errorf("%d updates were admitted", admitted)
		}
		time.Sleep(period)
		f.tick()
		f.mustPut(reports+"0", object+strings.Repeat("x", 100))
	})
}

func TestManyRewrittenObjectsStopIfTheHistoryIsKept(t *testing.T) {
	withKubernetes(t, "retention", func(t *testing.T, f *fixture) {
		f.HasRetention = func() bool { return true }
		f.tick()
		f.flood(50, kib(8), reports)
		f.mustPut("secrets/a/b", kib(8))
		f.expectFinding(health.ResourceRejected, `"reports.example.com" holds`)
	})
}

func TestUpdateCountsAreLimited(t *testing.T) {
	counts := updateCounts{}
	for i := range maxCountedObjects + 1 {
		counts.add(fmt.Sprint(i), write{})
	}
	if len(counts) > maxCountedObjects {
		t.Errorf("%d objects are counted", len(counts))
	}
}

// TestFloodOverThousandsOfResourcesStopsOnlyCreations covers a flood that has no single resource.
func TestFloodOverThousandsOfResourcesStopsOnlyCreations(t *testing.T) {
	withKubernetes(t, "small kinds", func(t *testing.T, f *fixture) {
		f.mustPut("pods/a/b", kib(3))
		for i := range renewedLeases {
			f.mustPut(fmt.Sprint(lease, i), kib(1))
		}
		for i := 0; f.put(fmt.Sprintf("a.io/kind%d/%d", i%2000, i), kib(1)) == nil; i++ {
			if f.usedPercent() > creationLimit {
				t.Fatal("the flood was not stopped")
			}
		}
		f.expectFinding(health.ResourceRejected, "no single resource has grown")
		f.mustPut("masterleases/10.0.0.1", kib(2))
		f.mustPut("peerserverleases/apiserver-a", kib(2))
		f.mustPut("pods/a/b", kib(5))
		if err := f.renew(); err != nil {
			t.Error(err)
		}
	})
}

func TestLeasedKeysShareTheMemory(t *testing.T) {
	f := newKubernetes(t)
	const memory = 100 << 10
	f.LeasedKeyMemory = func() int64 { return memory }
	f.tick()
	f.apply(&pb.LeaseGrantRequest{ID: 1, TTL: 3600})
	putLeased := func(key string) error {
		return f.write(t.Context(), &pb.PutRequest{Key: []byte(prefix + key), Lease: 1})
	}
	var err error
	for i := 0; err == nil && i < 10_000; i++ {
		err = putLeased(fmt.Sprint("events/a/", i))
	}
	held := f.LeasedKeyBytes()
	if !errors.Is(err, admission.ErrOutOfMemory) || held < memory*90/100 || held > memory*93/100 {
		t.Fatalf("%v with %d bytes of leased keys", err, held)
	}
	f.expectFinding(health.ResourceRejected, `"events" holds 92% of the memory`)
	if err := errors.Join(putLeased("events/a/0"), putLeased("masterleases/a")); err != nil {
		t.Error(err)
	}
	f.mustPut("pods/a/b", kib(1))

	held = f.LeasedKeyBytes()
	f.FS = vfs.NewMem()
	f.restart()
	f.tick()
	if f.LeasedKeyBytes() != held {
		t.Errorf("a scan found %d bytes of leased keys, want %d", f.LeasedKeyBytes(), held)
	}
	f.apply(&pb.LeaseRevokeRequest{ID: 1})
	if f.LeasedKeyBytes() != 0 {
		t.Errorf("%d bytes of leased keys are left", f.LeasedKeyBytes())
	}
}

func TestRestartKeepsTheFlood(t *testing.T) {
	withKubernetes(t, "saved", func(t *testing.T, f *fixture) {
		f.hold("secrets/helm/", 64)
		f.flood(1000, kib(8), reports)
		f.tick()
		f.restart()
		f.expectFinding(health.ResourceGrowing, `"reports.example.com" holds`)
		if f.put(reports+"new", kib(8)) == nil {
			t.Error("the flood was admitted before the first scan")
		}
		f.tick()
		f.mustPut("secrets/a/b", kib(8))
		f.expectFinding(health.ResourceRejected, `"reports.example.com" holds`)
	})
	withKubernetes(t, "corrupt file", func(t *testing.T, f *fixture) {
		f.hold("secrets/helm/", 64)
		f.flood(1000, kib(8), reports)
		if err := disk.Replace(f.FS, fileName, strings.NewReader(`{"ledger":`)); err != nil {
			t.Fatal(err)
		}
		f.restart()
		f.tick()
		if got := f.finding(); got != "" {
			t.Errorf("without evidence: %s", got)
		}
		f.flood(1<<30, kib(8), reports+"more-")
		f.mustPut("secrets/a/b", kib(8))
		f.expectFinding(health.ResourceRejected, `"reports.example.com" holds`)
	})
}

func TestWritesThatASnapshotHidesCountAsGrowth(t *testing.T) {
	for name, want := range map[string]string{"one": `"reports.example.com"`, "two": ""} {
		withKubernetes(t, name, func(t *testing.T, f *fixture) {
			f.hold("secrets/helm/", 30)
			away := f.Guard
			f.Guard = New(f.Config)
			f.FS = vfs.NewMem()
			f.tick()
			if name == "two" { // the order of their writes is unknown
				f.hold("configmaps/a/", 40)
			}
			f.flood(1000, kib(8), reports)
			f.Guard = away
			f.Installed()
			f.tick()
			if got := f.finding(); !strings.Contains(got, want) || (want == "") != (got == "") {
				t.Errorf("got the finding %q", got)
			}
		})
	}
}

func TestGrowthIsForgottenOnlyWhileThereIsSpace(t *testing.T) {
	for percent, isKept := range map[int]bool{80: false, 91: true} {
		withKubernetes(t, fmt.Sprint(percent), func(t *testing.T, f *fixture) {
			f.hold("secrets/a/", percent)
			for range 2 {
				time.Sleep(ageInterval)
				f.tick()
			}
			if f.ledger.floods(f.ledger.Accounts[prefix+"secrets/"], spacePool) != isKept {
				t.Errorf("growth: %v", f.ledger.growth)
			}
		})
	}
}

func FuzzDecodeLedger(f *testing.F) {
	f.Add(`{"prefixes":{"/r/":true},"ledger":{"capacity":[1000,0],"accounts":{"":{},` +
		`"/r/pods/":{"objects":1,"held":[99,0],"growth":[99,0]}}}}`)
	f.Add(`{"ledger":{"accounts":{"":{},"a":null}}}`)
	f.Fuzz(func(t *testing.T, file string) {
		saved, err := decodeLedger(strings.NewReader(file))
		if err != nil {
			return
		}
		l := saved.Ledger
		l.apply("/r/pods/", mvcc.Resize{Key: "/r/pods/a", New: mvcc.Footprint{Bytes: 100}})
		if l.growth[spacePool] < 0 {
			t.Errorf("growth: %v", l.growth)
		}
	})
}

// hangingScan is a store whose scans do not end.
type hangingScan struct {
	Store
	resume chan struct{}
}

func (s hangingScan) Children(req mvcc.ListRequest) (*mvcc.Listing, error) {
	if req.Limit > 1 {
		<-s.resume
	}
	return s.Store.Children(req)
}

func TestNoWriteWaitsForAScan(t *testing.T) {
	withKubernetes(t, "after a compaction", func(t *testing.T, f *fixture) {
		resume := make(chan struct{})
		defer close(resume)
		f.Store = hangingScan{f.store, resume}
		f.Installed()
		go f.scanIfDue(t.Context())
		synctest.Wait()
		f.flood(1000, kib(16), reports)
		f.apply(&pb.CompactionRequest{Revision: f.store.Revision()})
		if err := f.renew(); err != nil {
			t.Error(err)
		}
	})
}

// busyScan is a store that is written before each page of a scan.
type busyScan struct {
	Store
	write func()
}

func (s busyScan) Children(req mvcc.ListRequest) (*mvcc.Listing, error) {
	s.write()
	return s.Store.Children(req)
}

func TestScanIncludesConcurrentWrites(t *testing.T) {
	f, objects := newKubernetes(t), int64(0)
	create := func(name string) {
		objects++
		f.apply(&pb.PutRequest{Key: fmt.Append(nil, prefix, reports, name, objects)})
	}
	for range 3 * pageKeys {
		create("m")
	}
	f.Store = busyScan{f.store, func() {
		create("a")
		create("z")
	}}
	f.FS = vfs.NewMem()
	f.restart()
	f.tick()
	if got := f.Resources()[0].Objects; got != objects {
		t.Errorf("counted %d objects, want %d", got, objects)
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
	f.mustPut(reports+"0", kib(1024))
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

func TestFindingNamesThePrefixIfThereAreSeveral(t *testing.T) {
	f := newKubernetes(t)
	f.mustPut("nested/leases/kube-system/a", "")
	f.flood(1000, kib(16), "nested/pods/a/")
	f.expectFinding(health.ResourceRejected, `"pods" under "`+prefix+`nested/" holds`)
	f.mustPut("pods/a/b", kib(2))
	f.mustPut("nested/secrets/a/b", kib(2))
}

func TestLayouts(t *testing.T) {
	const object = "k8s\x00"
	stored := [][2]string{
		{"/r/a.io/leases/kube-node-lease/a"}, {"/r/secrets/prioritylevelconfigurations/catch-all"},
		{"/r/prioritylevelconfigurations/catch-all"}, {"/k.io/b/leases/kube-node-lease/a"},
		{"/r/nested/configmaps/kube-system/a"}, {"/openshift.io/images/a"},
		{"/registry/events/a/b"}, {"/split/events/a/b", object}, {"/shop/events/a/b", "{}"},
		{"/json/pods/a/b", `{"kind":"Pod","apiVersion":"v1"}`},
		{"/deflate/events/a/b", kubetest.Compress(object)},
	}
	// A member finds the prefixes in the applied writes, or after a restart in the index.
	f := newFixture(t)
	for _, kv := range stored {
		f.apply(&pb.PutRequest{Key: []byte(kv[0]), Value: []byte(kv[1])})
	}
	applied := *f.prefixes.Load()
	f.restart()
	f.tick()
	for key, want := range map[string]string{
		"/r/pods/a/b": "pods", "/r/minions/a.b": "nodes", "/r/services/specs/a/b": "services",
		"/r/a.io/leases/a": "leases.a.io", "/r/secrets/a/b": "secrets", "/k.io/b/pods/a": "pods",
		"/r/nested/pods/a/b": "pods", "/openshift.io/routes/a/b": "routes",
		"/registry/events/c/d": "events", "/split/events/c/d": "events", "/json/pods/c/d": "pods",
		"/deflate/events/c/d": "events",

		"/shop/events/a/b": "", "/r/": "", "/r/health": "", "/r/a.io/b": "", "/s/pods/a/b": "",
		"compact_rev_key": "", "/r/" + kib(1) + "/a": "", "/r/a.io/" + kib(1) + "/a": "",
	} {
		for _, p := range []prefixes{applied, *f.prefixes.Load()} {
			if r, ok := p.resourceOf(key); r.Name() != want || ok != (want != "") {
				t.Errorf("%s: got %q, want %q", key, r.Name(), want)
			}
		}
	}
}

func TestPrefixEndsWithItsKeysAndTheirHistory(t *testing.T) {
	f := newKubernetes(t)
	f.apply(&pb.DeleteRangeRequest{Key: []byte("/"), RangeEnd: []byte("0")})
	f.restart()
	f.tick()
	if len(*f.prefixes.Load()) == 0 {
		t.Error("a prefix with history was removed")
	}
	// The tombstones are history too, and only a compaction at a later revision drops them.
	f.apply(&pb.PutRequest{Key: []byte("other")})
	f.apply(&pb.CompactionRequest{Revision: f.store.Revision()})
	f.restart()
	f.tick()
	f.hold(reports, 98)
}

func TestKeptHistoryIsNotBlamedOnAnOldResource(t *testing.T) {
	withKubernetes(t, "retention", func(t *testing.T, f *fixture) {
		f.HasRetention = func() bool { return true }
		f.hold("secrets/a/", 60)
		for f.usedPercent() < 93 {
			f.apply(&pb.PutRequest{Key: []byte(prefix + lease), Value: []byte(kib(8))})
		}
		for range 2 {
			time.Sleep(period)
			f.tick()
		}
		if got := f.finding(); got != "" {
			t.Errorf("before a rejection: %s", got)
		}
		_ = f.put("secrets/a/new", kib(1)) // the finding shows the rejection
		f.expectFinding(health.ResourceRejected, "history fills the database")
	})
}

func TestPrefixesAndAccountsAreLimited(t *testing.T) {
	p, l := prefixes{}, newLedger()
	for i := range maxPrefixes {
		p[fmt.Sprint("/", i, "/")] = true
	}
	if _, changed := p.with("/a/", true); changed {
		t.Error("a further prefix was added")
	}
	for i := range maxResources {
		l.accountOf(fmt.Sprint(i))
	}
	if l.accountOf("a") != l.others() {
		t.Error("a further account was added")
	}
}

func FuzzResourceOf(f *testing.F) {
	f.Add("/r/leases/kube-node-lease/a", "/r/a.io/b/c")
	f.Add("/leases/kube-node-lease/", "///")
	f.Fuzz(func(t *testing.T, marker, key string) {
		found, isCertain := prefixOf(marker, func(string) bool { return true })
		p, _ := prefixes(nil).with(found, isCertain)
		r, ok := p.resourceOf(key)
		if ok && (!strings.HasPrefix(key, r.KeyPrefix) || r.EtcdPrefix() != found) {
			t.Errorf("%q under %v: %+v", key, p, r)
		}
	})
}
