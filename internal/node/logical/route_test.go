package logical

import (
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// countingMember counts its client connections.
type countingMember struct {
	Member
	served int
}

func (m *countingMember) Serve(net.Conn) { m.served++ }

// TestSoleMemberWaitsForTheCatalog connects a client to a machine whose disk may be an old copy.
func TestSoleMemberWaitsForTheCatalog(t *testing.T) {
	old := &Entry{ID: 1, Phase: active, Machines: []string{"a"}}
	for name, test := range map[string]struct {
		current *Entry
		served  int
	}{
		"unchanged": {old, 1},
		"no quorum": {nil, 1},
		"deleted":   {old.in(deleted), 0},
		"moved":     {&Entry{ID: 1, Phase: active, Machines: []string{"b"}}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := &Machine{
				name: "a", ready: make(chan struct{}), opened: time.Now(), ctx: t.Context(),
				log: slog.New(slog.DiscardHandler),
			}
			m.cfg.Root.Controller = m.cfg.Root.NewController()
			m.view.Store(newView(map[uint64]*Entry{1: old}, nil))
			member, r := new(countingMember), new(runner)
			r.current.Store(&instance{node: member})
			r.current.Load().serving.Store(true)
			m.runners.Store(old.ID, r)

			conn, _ := net.Pipe()
			var delivery sync.WaitGroup
			delivery.Go(func() { m.deliver(old, conn, nil) })
			if synctest.Wait(); test.current != nil {
				m.view.Store(newView(map[uint64]*Entry{1: test.current}, nil))
				close(m.ready)
			}
			if delivery.Wait(); member.served != test.served {
				t.Errorf("%s: %d connections were served", name, member.served)
			}
		})
	}
}
