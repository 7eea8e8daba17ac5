package admission

import (
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestGrantsInFlightCountTowardMaxLeases(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		c.member.MaxLeases = 2
		grant := func(id int64, want error) *Ticket {
			ticket, err := admit(c, hostA, Request{Message: &pb.LeaseGrantRequest{ID: id}})
			if !errors.Is(err, want) {
				t.Errorf("grant %d: %v, want %v", id, err, want)
			}
			return ticket
		}
		failing := grant(1, nil)
		grant(2, nil)
		grant(3, ErrTooManyLeases)
		failing.Done(Outcome{At: time.Now()})
		grant(4, nil)
	})
}
