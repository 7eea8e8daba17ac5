package server

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/replica"
)

const (
	// maxSnapshots limits concurrent snapshot streams, because each pins database files on disk.
	// If one host holds all of them, another host may start one more.
	maxSnapshots = 4
	// snapshotStall is how long a client may stop reading before another one can take its slot.
	snapshotStall = 5 * time.Second
)

type abortKey struct{}

// WithAbort returns a context for Snapshot. abort must make a blocked call of send fail.
func WithAbort(ctx context.Context, abort func()) context.Context {
	return context.WithValue(ctx, abortKey{}, abort)
}

// snapshotSlots holds the snapshots that are being streamed to clients.
type snapshotSlots struct {
	mu   sync.Mutex
	held []*snapshotSlot
}

// snapshotSlot is guarded by snapshotSlots.mu.
type snapshotSlot struct {
	client, host string
	abort        func()    // nil if the API has its own write timeout
	sending      time.Time // when the current call of send began, or zero
}

// takeSnapshotSlot takes a free slot, or else that of a stalled download, which it aborts.
func (s *Server) takeSnapshotSlot(ctx context.Context) (*snapshotSlot, error) {
	client := auth.CallerFrom(ctx).Client
	slot := &snapshotSlot{client: client.Address(), host: client.Host()}
	slot.abort, _ = ctx.Value(abortKey{}).(func())
	stalled, clients := s.snapshots.take(slot)
	switch {
	case clients != nil:
		s.cfg.Logger.Warn("rejected a snapshot download: too many are in progress",
			"client", slot.client, "in-progress", clients)
		return nil, fmt.Errorf("%w: %d snapshots are already being sent", replica.ErrOverloaded,
			maxSnapshots)
	case stalled != nil:
		s.cfg.Logger.Warn("aborted a stalled snapshot download to serve another one",
			"client", stalled.client)
		stalled.abort()
	}
	return slot, nil
}

// take adds slot, and returns the one that it replaces, if any. If there is no space, it returns
// the clients that hold the slots.
func (all *snapshotSlots) take(slot *snapshotSlot) (stalled *snapshotSlot, clients []string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if len(all.held) < maxSnapshots || all.heldByOneLocked() && all.held[0].host != slot.host {
		all.held = append(all.held, slot)
		return nil, nil
	}
	for i, h := range all.held {
		if h.abort != nil && !h.sending.IsZero() && time.Since(h.sending) >= snapshotStall {
			all.held[i] = slot
			return h, nil
		}
		clients = append(clients, h.client)
	}
	return nil, clients
}

func (all *snapshotSlots) heldByOneLocked() bool {
	return !slices.ContainsFunc(all.held,
		func(h *snapshotSlot) bool { return h.host != all.held[0].host })
}

func (all *snapshotSlots) setSending(slot *snapshotSlot, since time.Time) {
	all.mu.Lock()
	defer all.mu.Unlock()
	slot.sending = since
}

func (all *snapshotSlots) release(slot *snapshotSlot) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.held = slices.DeleteFunc(all.held, func(h *snapshotSlot) bool { return h == slot })
}
