package subtree_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/internal/ops/subtree"
)

var errInterrupted = errors.New("interrupted")

// savedChange is a plan for a fakeKV, and its file.
type savedChange struct {
	t    *testing.T
	kv   *fakeKV
	file *os.File
}

func save(t *testing.T, f *fakeKV, p *subtree.Plan) savedChange {
	file, err := os.Create(filepath.Join(t.TempDir(), "plan"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	saved, err := subtree.CreatePlan(file, subtree.PlanHeader{Revision: p.Revision})
	if err := errors.Join(err, saved.Add(p), saved.Seal()); err != nil {
		t.Fatal(err)
	}
	return savedChange{t, f, file}
}

func saveCopy(t *testing.T, f *fakeKV, rename bool) savedChange {
	p, err := f.source().PlanCopy(t.Context(),
		subtree.CopyOptions{From: "/a/", To: "/b/", Rename: rename})
	if err != nil {
		t.Fatal(err)
	}
	return save(t, f, p)
}

// resume continues the plan. If txns is positive, the response to that transaction is lost.
func (c savedChange) resume(txns int) (*subtree.SavedPlan, error) {
	ctx, source := c.t.Context(), c.kv.source()
	saved, err := subtree.OpenPlan(c.file)
	if err == nil {
		err = saved.CheckCluster(ctx, source)
	}
	if err != nil {
		return nil, err
	}
	a := subtree.Applier{Source: source, SkipConflicts: true, Saved: saved}
	a.Execute = func(ctx context.Context, txn *pb.TxnRequest) (*pb.TxnResponse, error) {
		resp, err := c.kv.Txn(ctx, txn)
		txns--
		if txns == 0 {
			return nil, errInterrupted
		}
		return resp, err
	}
	return saved, a.Apply(ctx, saved.Remaining(source), subtree.Schedule{})
}

func (c savedChange) interruptAt(txns int) {
	c.t.Helper()
	if _, err := c.resume(txns); !errors.Is(err, errInterrupted) {
		c.t.Fatalf("not interrupted: %v", err)
	}
}

// finish returns the skipped keys.
func (c savedChange) finish() string {
	c.t.Helper()
	saved, err := c.resume(0)
	if err != nil {
		c.t.Fatal(err)
	}
	return fmt.Sprint(saved.Skipped())
}

func (c savedChange) edit(change func(string) string) {
	content, err := os.ReadFile(c.file.Name())
	err = errors.Join(err, os.WriteFile(c.file.Name(), []byte(change(string(content))), 0o600))
	if err != nil {
		c.t.Fatal(err)
	}
}

func TestResumedRenameKeepsLaterChanges(t *testing.T) {
	f := newFakeKV("/a/", 50)
	c := saveCopy(t, f, true)
	c.interruptAt(2)
	f.put("/b/001", "after the rename", 0)
	f.put("/a/030", "before the rename", 0)
	c.interruptAt(1)
	c.edit(func(s string) string { return s + `{"done":["L2IvOTk5"` }) // a torn line
	if got := c.finish(); got != "[{/b/030 changed_later}]" || len(f.now()) != 50 ||
		string(f.now()["/b/001"].Value) != "after the rename" || f.now()["/b/049"] == nil {
		t.Errorf("skipped %s, and left %v", got, f.now())
	}
	if saved, err := subtree.OpenPlan(c.file); err != nil || !saved.Unrecorded {
		t.Errorf("the lost responses are not recorded: %v", err)
	}
}

func TestResumeDoesNotRepeatAWriteThatWasDeleted(t *testing.T) {
	f := newFakeKV("/a/", 50)
	c := saveCopy(t, f, false)
	c.interruptAt(2)
	f.remove("/b/000")
	if got := c.finish(); got != "[{/b/000 changed_later}]" || len(f.now()) != 99 {
		t.Errorf("skipped %s, and left %d keys", got, len(f.now()))
	}
}

func TestResumeAfterARestore(t *testing.T) {
	f := newFakeKV("/a/", 50)
	restored := slices.Clone(f.revisions)
	c := saveCopy(t, f, true)
	c.interruptAt(3)
	f.revisions = restored
	if _, err := c.resume(0); !errors.Is(err, subtree.ErrOtherCluster) {
		t.Errorf("at an earlier revision: %v", err)
	}
	for range 100 { // a restore usually raises the revision
		f.put("other", "", 0)
	}
	if got := c.finish(); got != "[]" || f.now()["/b/000"] == nil || len(f.now()) != 51 {
		t.Errorf("skipped %s, and left %v", got, f.now())
	}
}

func TestResumeRejectsAnotherCluster(t *testing.T) {
	f := newFakeKV("/a/", 5)
	c := saveCopy(t, f, false)
	f.clusterID = 7
	if _, err := c.resume(0); !errors.Is(err, subtree.ErrOtherCluster) || len(f.now()) != 5 {
		t.Errorf("%v, and there are %d keys", err, len(f.now()))
	}
}

func TestInvalidPlanWritesNothing(t *testing.T) {
	for want, change := range map[string]func(string) string{
		"incomplete":    func(s string) string { return s[:len(s)/2] },
		"corrupt":       func(s string) string { return strings.Replace(s, "dg==", "dw==", 1) },
		"format 2":      func(s string) string { return strings.Replace(s, ":1,", ":2,", 1) },
		"was not saved": func(string) string { return "" },
	} {
		c := saveCopy(t, newFakeKV("/a/", 50), false)
		c.edit(change)
		_, err := c.resume(0)
		if !errors.Is(err, subtree.ErrBadPlan) || !strings.Contains(err.Error(), want) ||
			len(c.kv.now()) != 50 {
			t.Errorf("got %v with %d keys, want %q", err, len(c.kv.now()), want)
		}
	}
}

type expiredLeases struct{}

func (expiredLeases) LeaseTimeToLive(
	context.Context, *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	return &pb.LeaseTimeToLiveResponse{TTL: -1}, nil
}

func TestLeaseThatExpiresDoesNotStopTheOtherKeys(t *testing.T) {
	f := newFakeKV("", 0)
	a := subtree.Applier{Source: f.source(), SkipConflicts: true}
	a.Source.Leases = expiredLeases{}
	a.Execute = func(ctx context.Context, txn *pb.TxnRequest) (*pb.TxnResponse, error) {
		if txn.Success[0].GetRequestPut().Lease != 0 {
			return nil, rpctypes.ErrGRPCLeaseNotFound
		}
		return f.Txn(ctx, txn)
	}
	err := a.Apply(t.Context(), &subtree.Plan{Changes: []subtree.Change{
		{Action: subtree.Create, Key: "a", Lease: 7}, {Action: subtree.Create, Key: "b"},
	}}, subtree.Schedule{})
	if got := fmt.Sprint(a.Skipped); err != nil || got != "[{a lease_expired}]" || a.Applied != 1 {
		t.Errorf("skipped %s, applied %d: %v", got, a.Applied, err)
	}
}
