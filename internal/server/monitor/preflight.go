package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/server/peerrpc"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// preflightReport is the kind of report that holds the error of Service.Preflight, or "".
	preflightReport = "preflight"
	// preflightWait limits the wait for the checks. They continue, so a retry can get their result.
	preflightWait = 20 * time.Second
)

// preflightOf implements health.RequestPreflight.
func (s *Service) preflightOf(ctx context.Context, id string) *health.Member {
	var problem string
	member, _ := strconv.ParseUint(id, 16, 64) // Call rejects an unknown member
	report, err := s.Reports.Call(ctx, group.MemberID(member), preflightReport, "")
	if errors.Is(err, peerrpc.ErrNoReport) {
		return nil
	}
	if err = cmp.Or(err, json.Unmarshal(report, &problem)); err != nil {
		problem = err.Error()
	}
	if problem == "" {
		return new(health.Member)
	}
	return new(s.forCaller(ctx, health.Absent("", health.RestartFails, problem)))
}

func (s *Service) reportPreflight([]byte) (any, error) {
	run := s.preflight.start(s.Preflight)
	select {
	case <-run.done:
		return run.problem, nil
	case <-time.After(preflightWait):
		return "they have not completed yet: check the disks, and retry with --wait", nil
	}
}

// sharedCheck lets concurrent callers share one run of a check.
type sharedCheck struct{ current atomic.Pointer[checkRun] }

type checkRun struct {
	done    chan struct{}
	problem string // valid once done is closed
}

func (c *sharedCheck) start(check func() error) *checkRun {
	run := &checkRun{done: make(chan struct{})}
	for !c.current.CompareAndSwap(nil, run) {
		if other := c.current.Load(); other != nil {
			return other
		}
	}
	go func() { // a stalled disk can block it forever, so nothing waits for it
		if err := check(); err != nil {
			run.problem = textutil.OneLine(err.Error())
		}
		c.current.Store(nil)
		close(run.done)
	}()
	return run
}
