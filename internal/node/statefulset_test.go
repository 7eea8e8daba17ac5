package node

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
)

func TestOnlyAPodWithoutAccessSkipsKubernetes(t *testing.T) {
	for _, reached := range []bool{false, true} {
		s := starter{
			joiner: joiner{&Config{Set: new(lifecycle.StatefulSet), Entry: Entry{Expect: 1}}},
			began:  time.Now().Add(-2 * kubernetesTimeout),
			pods: podCache{
				err: errors.New("timeout"), reached: reached, expires: time.Now().Add(time.Hour),
			},
		}
		var f lifecycle.Founding
		if s.observeOtherPods(t.Context(), &f, nil); (f.Evidence != "") != reached {
			t.Errorf("reached %t: evidence %q", reached, f.Evidence)
		}
	}
}

func TestFirstKubernetesResponseDecidesWhetherAPodBootstraps(t *testing.T) {
	type round struct {
		err     error
		founder bool
	}
	failed, joins, founds := round{err: lifecycle.ErrSetUnavailable}, round{}, round{founder: true}
	for _, c := range []struct {
		rounds []round
		want   bool
	}{
		{[]round{failed, failed, founds}, true},
		{[]round{failed, joins, founds}, false},
		{[]round{joins, failed, founds}, false},
	} {
		s := newStarter(vfs.NewMem())
		s.Entry.Expect = 1
		s.Server.InitialCluster = map[string][]string{"a": {"http://127.0.0.1:2380"}}
		for _, r := range c.rounds {
			s.pods.err = r.err
			if err := s.serveCandidate(r.founder); err != nil {
				t.Fatal(err)
			}
		}
		out, pending, err := s.expect.Step(nil, nil)
		if err != nil || (out.Begin != nil) != c.want {
			t.Errorf("%+v: initial members %v, pending %q, %v", c, out.Begin, pending, err)
		}
	}
}

type noPeers struct{ bootstrap.Source }

func (noPeers) Lookup(context.Context) ([]bootstrap.Address, error) { return nil, nil }

// A deleted StatefulSet has no first ordinal. Founding.Allowed must remain set, because it enables
// the checks for an earlier cluster.
func TestInitialMemberOfADeletedStatefulSet(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
	t.Setenv("KUBERNETES_SERVICE_PORT", "0")
	set, err := lifecycle.NewStatefulSet("a", "a-5")
	if err != nil {
		t.Fatal(err)
	}
	for _, founder := range []bool{false, true} {
		s := newStarter(vfs.NewMem())
		s.Set, s.Entry = set, Entry{Expect: 3, Source: noPeers{}}
		s.disk.State, s.pods.expires = lifecycle.Empty, time.Now().Add(time.Hour)
		if err := s.serveCandidate(founder); err != nil {
			t.Fatal(err)
		}
		var o observation
		if s.observeDiscovered(t.Context(), &o); o.Founding.Allowed != founder {
			t.Errorf("initial member %t: %+v", founder, o.Founding)
		}
	}
}
