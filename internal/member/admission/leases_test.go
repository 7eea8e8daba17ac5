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

func TestClientIsChargedOnlyForItsExistingLeases(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		c.member.MaxLeases = 1 // the store stays empty, so one lease is always free
		const failed, granted = 0, 1
		grant := func(from string, id int64, cost float64, want error) {
			t.Helper()
			ticket, err := admit(c, from, Request{Message: &pb.LeaseGrantRequest{ID: id}})
			if ticket.Done(Outcome{At: time.Now(), Cost: cost}); !errors.Is(err, want) {
				t.Errorf("grant %d: %v, want %v", id, err, want)
			}
		}
		grant(hostA, 100, failed, nil)
		for id := range int64(leaseShare) {
			grant(hostA, id+1, granted, nil)
		}
		grant(hostB, 1, failed, nil) // the ID is in use
		grant(hostA, 101, failed, ErrTooManyLeases)
		c.LeaseRevoked(1)
		grant(hostA, 102, granted, nil)
		grant(hostA, 103, failed, ErrTooManyLeases)
	})
}
