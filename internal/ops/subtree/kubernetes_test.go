package subtree_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/testutil/kubetest"
)

const podKey = "/registry/pods/shop/web"

// noPast is a member that has only etcd's API.
type noPast struct{}

func (noPast) PastRange(
	context.Context, *keyspb.PastRangeRequest, func(*keyspb.PastRangeResponse) error,
) error {
	return subtree.ErrNoPast
}

func (noPast) Changes(
	context.Context, *keyspb.ChangesRequest, func(*keyspb.ChangesResponse) error,
) error {
	return subtree.ErrNoPast
}

// gapPast has lost all changes.
type gapPast struct{ noPast }

func (gapPast) Changes(
	_ context.Context, _ *keyspb.ChangesRequest, send func(*keyspb.ChangesResponse) error,
) error {
	return send(&keyspb.ChangesResponse{Gap: &keyspb.Gap{First: 2, Last: 3}})
}

func TestUndoOfAnObjectWithAnUnknownWriterIsRejected(t *testing.T) {
	f := newFakeKV("", 0)
	f.put(podKey, kubetest.Protobuf("Pod", "shop", "web", "1"), 0)
	f.remove(podKey)
	for _, past := range []subtree.Past{noPast{}, gapPast{}} {
		source := f.source()
		source.Past = past
		_, err := source.PlanUndo(t.Context(),
			subtree.UndoOptions{Prefixes: []string{"/registry/"}, To: subtree.Moment{Revision: 2}})
		if e, ok := errors.AsType[*subtree.KubernetesError](err); !ok || !e.IsWriterUnknown {
			t.Errorf("%T: %v", past, err)
		}
	}
}

func TestSavedUndoDoesNotOverrideTheAPIServer(t *testing.T) {
	f := newFakeKV("", 0)
	open := func(isChecked bool) *subtree.SavedPlan {
		pod := subtree.Change{Action: subtree.Create, Key: podKey}
		pod.Value = []byte(kubetest.Protobuf("Pod", "shop", "web", "1"))
		plan := save(t, f, &subtree.Plan{Changes: []subtree.Change{pod}})
		text, err := os.ReadFile(plan.file.Name())
		if err != nil {
			t.Fatal(err)
		}
		lines := fmt.Sprintf(`{"kvorum_plan":1,"operation":"undo","checked_for_kubernetes":%t}`,
			isChecked) + "\n" + strings.SplitAfter(string(text), "\n")[1]
		file, err := os.Create(filepath.Join(t.TempDir(), "plan"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { file.Close() })
		fmt.Fprintf(file, "%s{\"crc32\":%d}\n", lines, crc32.ChecksumIEEE([]byte(lines)))
		saved, err := subtree.OpenPlan(file)
		if err != nil {
			t.Fatal(err)
		}
		return saved
	}
	rejection := new(*subtree.KubernetesError)
	if _, err := open(false).Load(t.Context(), f.source()); !errors.As(err, rejection) {
		t.Errorf("a plan of an earlier build: %v", err)
	}
	if p, err := open(true).Load(t.Context(), f.source()); err != nil || len(p.Changes) != 1 {
		t.Errorf("a repair: %+v, %v", p, err)
	}
	f.put(podKey, kubetest.Protobuf("Pod", "shop", "web", "2"), 0)
	saved := open(true)
	p, err := saved.Load(t.Context(), f.source())
	if err == nil {
		err = saved.IncludeSkipped(t.Context(), f.source(), p)
	}
	if !errors.As(err, rejection) {
		t.Errorf("overwriting an object that was created again: %v", err)
	}
}
