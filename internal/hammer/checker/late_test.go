package checker

import (
	"testing"
	"time"
)

func TestLateWrites(t *testing.T) {
	for _, c := range []struct {
		timedOut, next time.Duration
		violation      bool
	}{
		{time.Second, time.Second + maxLateness, false},
		{time.Second, 2*time.Second + maxLateness, true},
		{0, time.Hour, false}, // the request may have been delayed on its way to the member
	} {
		v := Check(&History{Clients: [][]Operation{
			{{Kind: Put, To: 1, Call: 1, Return: c.timedOut}},
			{
				{Client: 1, Kind: Put, To: 1, Outcome: Done, Call: c.next, Return: c.next + 1,
					Revision: 2},
				{Client: 1, Number: 1, Kind: Read, To: 1, Outcome: Done, Call: c.next + 2,
					Return: c.next + 3, Revision: 3, Seen: []Version{{0, Value(0, 0, 0), 3}}},
			},
		}})
		if v.Violated() != c.violation || c.violation && v.Violations[0].Check != "late writes" {
			t.Errorf("%+v: got %v", c, v.Violations)
		}
	}
}
