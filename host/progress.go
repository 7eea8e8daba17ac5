package host

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// PeerProgress is the leader's view of another member.
type PeerProgress struct {
	Peer
	// Active is set if the member has responded within the last election timeout.
	Active bool
	// LastContact is the time of the member's latest message to this process, or the zero Time if
	// there was none.
	LastContact time.Time
	// Lag is the number of committed entries that the member is not known to have.
	Lag uint64
}

func (p PeerProgress) summary() string {
	contact := "never"
	if !p.LastContact.IsZero() {
		contact = time.Since(p.LastContact).Round(time.Millisecond).String()
	}
	return fmt.Sprintf("active=%t last_contact=%s lag=%d", p.Active, contact, p.Lag)
}

// Progress returns the replication progress of the other members, sorted by ID. It returns nil if
// this member is not the leader or ctx is done.
func (m *Member) Progress(ctx context.Context) (out []PeerProgress) {
	r := m.replicaOrNil()
	if r == nil {
		return nil
	}
	committed := r.Leadership().Committed
	all, _ := r.Progress(ctx) // nil after an error
	for _, p := range all {
		if peer, known := m.state.Members().Find(p.Member); known && p.Member != m.id {
			peer.Learner = p.Learner
			last := m.contacts.last(p.Member)
			out = append(out, PeerProgress{
				Peer: Peer(peer), Active: p.Active, LastContact: last,
				Lag: uint64(committed - min(committed, p.Match)),
			})
		}
	}
	return out
}

// contacts has the time of each peer's latest message.
type contacts struct{ byMember sync.Map }

func (c *contacts) record(id MemberID) {
	at, known := c.byMember.Load(id)
	if !known {
		at, _ = c.byMember.LoadOrStore(id, new(atomic.Pointer[time.Time]))
	}
	at.(*atomic.Pointer[time.Time]).Store(new(time.Now()))
}

func (c *contacts) last(id MemberID) time.Time {
	if at, known := c.byMember.Load(id); known {
		if t := at.(*atomic.Pointer[time.Time]).Load(); t != nil {
			return *t
		}
	}
	return time.Time{}
}

func (c *contacts) recent(id MemberID, within time.Duration) bool {
	return time.Since(c.last(id)) < within
}

// progressCollector exports Member.Progress.
type progressCollector struct{ m *Member }

var (
	peerActiveDesc = prometheus.NewDesc("kvorum_host_peer_active",
		"On the leader, 1 if the peer has responded within the last election timeout.",
		[]string{"peer"}, nil)
	peerContactDesc = prometheus.NewDesc("kvorum_host_peer_last_contact_seconds",
		"On the leader, the time since the peer's latest message, if there was one.",
		[]string{"peer"}, nil)
	peerLagDesc = prometheus.NewDesc("kvorum_host_peer_lag_entries",
		"On the leader, the number of committed entries that the peer is not known to have.",
		[]string{"peer"}, nil)
)

func (progressCollector) Describe(out chan<- *prometheus.Desc) {
	out <- peerActiveDesc
	out <- peerContactDesc
	out <- peerLagDesc
}

func (c progressCollector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(c.m.ctx, peerQueryTimeout)
	defer cancel()
	for _, p := range c.m.Progress(ctx) {
		gauge := func(desc *prometheus.Desc, value float64) {
			// The only possible error is a name that is not UTF-8.
			if m, err := prometheus.NewConstMetric(desc, prometheus.GaugeValue, value,
				p.Name); err == nil {
				out <- m
			}
		}
		active := 0.0
		if p.Active {
			active = 1
		}
		gauge(peerActiveDesc, active)
		gauge(peerLagDesc, float64(p.Lag))
		if !p.LastContact.IsZero() {
			gauge(peerContactDesc, time.Since(p.LastContact).Seconds())
		}
	}
}
