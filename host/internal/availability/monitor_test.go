package availability

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

type idleReplica struct {
	Replica
	status atomic.Pointer[core.Status]
}

func (*idleReplica) Applied() group.Index      { return 0 }
func (r *idleReplica) Leadership() core.Status { return *r.status.Load() }

func TestOnlyALearnerOutlastsItsLeader(t *testing.T) {
	for _, role := range []core.Role{core.Follower, core.Learner} {
		synctest.Test(t, func(t *testing.T) {
			r := new(idleReplica)
			m := NewMonitor(t.Context(), Config{
				StallTimeout: time.Second, ApplySteps: func() uint64 { return 0 },
			})
			go m.Run(r)
			for step, want := range []bool{false, true, role == core.Learner} {
				r.status.Store(&core.Status{Role: role, Leader: group.MemberID(step % 2)})
				<-time.After(time.Minute)
				if got := m.Period().Err() == nil; got != want {
					t.Errorf("%v at step %d: available %t, want %t", role, step, got, want)
				}
			}
		})
	}
}
