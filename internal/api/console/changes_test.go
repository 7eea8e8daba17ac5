package console

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/watch"
)

// slowSource is a watch source that reads each revision slowly.
type slowSource struct{ reads int }

func (*slowSource) Revision() int64        { return 1 }
func (*slowSource) CompactRevision() int64 { return 0 }

func (*slowSource) Changes(_ mvcc.Selection, from, _ int64, _ int) ([]mvcc.Revision, int64, error) {
	return []mvcc.Revision{{Main: from}}, from + 1, nil
}

func (p *slowSource) Events(changes []mvcc.Revision, _ int) ([]mvcc.Event, int, error) {
	p.reads++
	time.Sleep(2 * maxGatherTime)
	return []mvcc.Event{putAt(changes[0].Main, "late")}, 1, nil
}

func (*slowSource) Previous([]byte, int64) (*mvccpb.KeyValue, error) { return nil, nil }

func putAt(revision int64, key string) mvcc.Event {
	return mvcc.Event{Revision: mvcc.Revision{Main: revision}, KV: &mvccpb.KeyValue{
		Key: []byte(key), Value: []byte("secret"), Lease: 7, ModRevision: revision,
	}}
}

// TestChanges checks that the first change is sent immediately, that only the latest changes of a
// burst are listed and the rest are counted, and that no values are sent.
func TestChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		m.hub = watch.NewHub(&slowSource{}, watch.Options{})
		l := openStream(t, New(allOf(m), Config{}), changesPath)
		expect := func(want string) {
			t.Helper()
			if got := l.next(); got != want {
				t.Fatalf("got  %s\nwant %s", got, want)
			}
		}
		expect(`id: 1 event: changes data: {"changes":[],"left_out":0}`)
		began := time.Now()
		m.hub.Applied(2, []mvcc.Event{putAt(2, "a")}, true)
		expect(`id: 2 event: changes data: {"changes":[{"revision":2,"key":"YQ==","size_bytes":6,` +
			`"lease":"7"}],"left_out":0}`)
		if took := time.Since(began); took != 0 {
			t.Errorf("the first change was sent after %v", took)
		}
		for i := range int64(1000) {
			long := putAt(3+i, strings.Repeat("k", maxReportedKeyBytes+1))
			long.Revision.Sub = 1
			m.hub.Applied(3+i, []mvcc.Event{putAt(3+i, fmt.Sprint(i)), long}, true)
		}
		got := l.next()
		if took := time.Since(began); took != changesInterval {
			t.Errorf("the next event came after %v", took)
		}
		if !strings.Contains(got, `{"changes":[{"revision":1002,"key":"OTk5",`) ||
			strings.Count(got, "revision") != maxReported ||
			!strings.HasSuffix(got, fmt.Sprintf(`"left_out":%d}`, 2000-maxReported)) {
			t.Errorf("after a burst: %s", got)
		}
		m.hub.Applied(1003, []mvcc.Event{{
			Revision: mvcc.Revision{Main: 1003}, Deleted: true, KV: &mvccpb.KeyValue{Key: []byte("a")},
		}}, true)
		expect(`id: 4 event: changes data: {"changes":[{"revision":1003,"key":"YQ==","deleted":true,` +
			`"size_bytes":0}],"left_out":0}`)
		m.change(func() { m.authErr = auth.ErrPermissionDenied })
		if got := l.next(); !strings.HasPrefix(got, "id: 5 event: end data: {") {
			t.Error(got)
		}
	})
}

// TestLateChangesAreSkipped checks that a slow client does not make the member read a long history.
func TestLateChangesAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, source := newFakeMember(), &slowSource{}
		m.hub = watch.NewHub(source, watch.Options{RingBytes: 1})
		l := openStream(t, New(allOf(m), Config{}), changesPath)
		l.next()
		for i := range int64(1000) {
			m.hub.Applied(2+i, []mvcc.Event{putAt(2+i, "a")}, true)
			if i == 0 {
				synctest.Wait() // the handler is now blocked on writing this event
			}
		}
		reported, leftOut := 0, 0
		for reported+leftOut < 1000 {
			got := l.next()
			_, number, _ := strings.Cut(got, `"left_out":`)
			n := 0
			if _, err := fmt.Sscan(strings.TrimSuffix(number, "}"), &n); err != nil {
				t.Fatal(got, err)
			}
			reported, leftOut = reported+strings.Count(got, "revision"), leftOut+n
		}
		if reported > 1 || reported+leftOut != 1000 || source.reads > 2 {
			t.Errorf("%d reported, %d omitted, %d history reads", reported, leftOut, source.reads)
		}
		l.end()
	})
}

// TestChangesOfOneKey checks that changes to other keys are neither listed nor counted.
func TestChangesOfOneKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		m.hub = watch.NewHub(&slowSource{}, watch.Options{})
		l := openStream(t, New(allOf(m), Config{}), changesPath+"?key=a/%ff")
		l.next()
		events := []mvcc.Event{putAt(2, "a/"), putAt(2, "a/\xff"), putAt(2, "a/\xff/")}
		events[1].Revision.Sub, events[2].Revision.Sub = 1, 2
		m.hub.Applied(2, events, true)
		const want = `id: 2 event: changes data: {"changes":[{"revision":2,"key":"YS//",` +
			`"size_bytes":6,"lease":"7"}],"left_out":0}`
		if got := l.next(); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		l.end()
	})
}

// TestRejectedWatch checks that the reason for rejecting a watch is returned.
func TestRejectedWatch(t *testing.T) {
	m := newFakeMember()
	m.hub = watch.NewHub(&slowSource{}, watch.Options{})
	m.permit = func(watch.Spec) error { return errors.New("watch rejected") }
	if got := do(New(allOf(m), Config{}), "GET", changesPath); !strings.HasPrefix(got, "500 ") ||
		!strings.Contains(got, "watch rejected") {
		t.Error(got)
	}
	if n := m.hub.Counts().Streams; n != 0 {
		t.Errorf("%d streams are still open", n)
	}
}
