package session

import (
	"context"
	"errors"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// call is one call of Lock, Campaign or Queue.
type call struct {
	// turn is the result if the call succeeds.
	turn *Turn
	// created is the token of a key that this session is known to have created, or 0.
	created int64
	// unsettled is set if a create request or a staged key may outlast this call.
	unsettled bool
}

// callGroup tracks overlapping calls for one name. The calls share a key, so only the last one to
// finish may delete the key, and only if no caller has received it.
type callGroup struct {
	active   int   // calls in progress
	returned int64 // highest token of a successful call
	created  int64 // highest call.created
}

// beginCall protects the named queue's key from the cleanup of other calls until endCall.
func (s *Session) beginCall(name string) *call {
	c := &call{turn: s.newTurn(name)}
	key := string(c.turn.Key)
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.calls[key]
	g.active++
	s.calls[key] = g
	return c
}

// endCall returns the call's result. Before that, it settles the call's requests and deletes an
// abandoned key, which would block the queue. runCleanup continues if that takes too long.
func (s *Session) endCall(ctx context.Context, c *call, err error) (*Turn, error) {
	abandoned := s.recordResult(c, err == nil)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.timeout)
	defer cancel()
	var cleanupErr error
	if c.unsettled {
		cleanupErr = s.staging.revokeRetired(ctx)
	}
	if abandoned {
		cleanupErr = errors.Join(cleanupErr, s.finishLeaving(ctx, string(c.turn.Key)))
	}
	if err != nil && s.expectsLateKey(string(c.turn.Key)) {
		_, sweepErr := s.deleteLateKey(ctx, string(c.turn.Key))
		cleanupErr = errors.Join(cleanupErr, sweepErr)
	}
	if cleanupErr != nil {
		wait.Signal(s.cleanupFailed)
	}
	switch {
	case err == nil:
		return c.turn, nil
	case cleanupErr == nil:
		return nil, err
	}
	return nil, errors.Join(err, cleanupErr)
}

// recordResult removes a call from its group. It adds an abandoned key to leaving in the same
// critical section, so that the next call completes the deletion instead of reusing the key.
func (s *Session) recordResult(c *call, succeeded bool) (abandoned bool) {
	key := string(c.turn.Key)
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.calls[key]
	g.created = max(g.created, c.created)
	if succeeded && c.turn.Token > g.returned { // a late response must not replace a newer one
		g.returned = c.turn.Token
		s.queued[key] = c.turn.Token
	}
	g.active--
	if g.active > 0 {
		s.calls[key] = g
		return false
	}
	delete(s.calls, key)
	if g.created <= g.returned {
		return false
	}
	delete(s.queued, key) // an earlier key no longer exists
	s.leaving.Store(key, &Turn{session: s, Key: c.turn.Key, Token: g.created})
	return true
}

// isQueued reports whether an earlier call has returned the position of t, which was not left.
func (s *Session) isQueued(t *Turn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queued[string(t.Key)] == t.Token
}

// runCleanup continues the revocations and deletions that have failed, until the session ends.
func (s *Session) runCleanup() {
	for {
		select {
		case <-s.cleanupFailed:
		case <-s.ctx.Done():
			return
		}
		// If a request is rejected permanently, the key ends with its lease.
		_ = s.staging.revokeRetired(s.ctx)
		for key := range s.leaving.Range {
			_ = s.finishLeaving(s.ctx, key.(string))
		}
		for _, key := range s.lateKeys() {
			_, _ = s.deleteLateKey(s.ctx, key)
		}
	}
}

// finishLeaving completes the deletion of a key, if one has started.
func (s *Session) finishLeaving(ctx context.Context, key string) error {
	pending, ok := s.leaving.Load(key)
	if !ok {
		return nil
	}
	return pending.(*Turn).deleteKey(ctx)
}
