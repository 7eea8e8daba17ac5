package node

import (
	"errors"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/statefulset"
	"github.com/kvorum/kvorum/internal/node/startup"
)

func TestOnlyAPodWithoutAccessSkipsKubernetes(t *testing.T) {
	for _, reached := range []bool{false, true} {
		s := starter{
			joiner: joiner{&Config{Set: new(statefulset.Set), Entry: Entry{Expect: 1}}},
			began:  time.Now().Add(-2 * kubernetesTimeout),
			pods: podCache{
				err: errors.New("timeout"), reached: reached, expires: time.Now().Add(time.Hour),
			},
		}
		var f startup.Founding
		if s.observeOtherPods(t.Context(), &f, nil); (f.Evidence != "") != reached {
			t.Errorf("reached %t: evidence %q", reached, f.Evidence)
		}
	}
}
