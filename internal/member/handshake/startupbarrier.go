package handshake

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

const (
	// barrierTimeouts is the number of election timeouts that a new cluster waits for a missing
	// member. maxBarrierTimeouts applies instead if that member accepts connections on its peer
	// port.
	barrierTimeouts    = 5
	maxBarrierTimeouts = 60
)

// startupBarrier delays the first election of a new cluster until all members have reported their
// initial state. A member with restored data is the slowest to start, and would otherwise be
// outvoted by empty ones. It is safe for concurrent use. The zero value is an open barrier.
type startupBarrier struct {
	mu      sync.Mutex
	missing []store.Member
}

func (m *startupBarrier) begin(self group.MemberID, members []store.Member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.missing = nil
	for _, other := range members {
		if other.ID != self {
			m.missing = append(m.missing, other)
		}
	}
}

// markArrived records a member's handshake. It returns transport.ErrNotYet while other members are
// missing.
func (m *startupBarrier) markArrived(from group.MemberID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var left []store.Member
	for _, other := range m.missing {
		if other.ID != from {
			left = append(left, other)
		}
	}
	if m.missing = left; len(left) == 0 {
		return nil
	}
	return fmt.Errorf("%w: still waiting for %d member(s) of the new cluster", transport.ErrNotYet,
		len(left))
}

// awaited returns the members that have not arrived yet.
func (m *startupBarrier) awaited() []store.Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.missing
}

func (m *startupBarrier) open() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.missing = nil
}

// run lets a new cluster hold its first election without the missing members, once they appear to
// be down.
func (m *startupBarrier) run(ctx context.Context, electionTimeout time.Duration, log *slog.Logger) {
	tick := time.Tick(electionTimeout)
	for n := 1; wait.On(ctx, tick); n++ {
		awaited := m.awaited()
		if len(awaited) == 0 {
			return
		}
		if n < barrierTimeouts ||
			n < maxBarrierTimeouts && anyListens(ctx, awaited, electionTimeout) {
			continue
		}
		m.open()
		log.Info("starting the new cluster without some members because they are unreachable",
			"missing", len(awaited), "first", awaited[0].ID.String())
		return
	}
}

// anyListens reports whether any of the members accepts connections on a peer port.
func anyListens(ctx context.Context, members []store.Member, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, m := range members {
		for _, text := range m.PeerURLs {
			u, err := url.Parse(text)
			if err != nil || u.Port() == "" {
				continue // Unix socket
			}
			conn, err := netutil.Dial(ctx, new(net.Dialer), "tcp", u.Host)
			if err == nil {
				_ = conn.Close()
				return true
			}
		}
	}
	return false
}
