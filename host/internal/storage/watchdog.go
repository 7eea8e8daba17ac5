package storage

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/internal/util/logqueue"
	"github.com/kvorum/kvorum/replica/group"
)

// watchdogInterval is the polling interval of the watchdog. A stuck Apply is logged after one to
// two intervals.
const watchdogInterval = 5 * time.Second

// Watchdog wraps the application's Apply, and logs the consequences if it panics or does not
// return.
type Watchdog struct {
	log *slog.Logger
	at  atomic.Uint64 // index of the latest command
	// steps is incremented before and after each Apply, so it is odd while Apply runs.
	steps atomic.Uint64
	seen  uint64 // value of steps at the previous check
}

// run calls apply for a command of the entry at index at.
func (a *Watchdog) run(at group.Index, apply func() ([]byte, error)) session.Reply {
	if a.at.Load() != uint64(at) { // a load is cheaper than a store
		a.at.Store(uint64(at))
	}
	a.steps.Add(1)
	returned := false
	defer func() {
		a.steps.Add(1)
		if !returned { // the panic continues
			a.log.Error("Apply panicked; the process will exit. The command is in the Raft log, "+
				"so it panics on every member and after every restart. Change Apply to return an "+
				"error for this command",
				"index", at)
			logqueue.Flush(a.log)
		}
	}()
	result, err := apply()
	returned = true
	if errors.Is(err, hoststate.ErrLocalFailure) {
		return session.Reply{Err: err}
	}
	// The reply outlives this call, and Apply may reuse what it returned.
	if err != nil {
		rejected := *session.Reject(err)
		return session.Reply{Err: &rejected}
	}
	return session.Reply{Result: bytes.Clone(result)}
}

// check warns if the same Apply call was already running at the previous check. It is not safe for
// concurrent use.
func (a *Watchdog) check() {
	now := a.steps.Load()
	if now%2 == 1 && now == a.seen {
		a.log.Warn("Apply has not returned; until it does, this member cannot apply commands, "+
			"respond or shut down. Apply must not block or call the Member",
			"index", a.at.Load())
	}
	a.seen = now
}

// Run calls check periodically until ctx is done.
func (a *Watchdog) Run(ctx context.Context) {
	ticker := time.NewTicker(watchdogInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			a.check()
		case <-ctx.Done():
			return
		}
	}
}

// Steps returns a number that changes whenever the application's Apply begins or returns.
func (a *Watchdog) Steps() uint64 { return a.steps.Load() }
