package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// preflightReport is the kind of report that holds the error of Service.Preflight, or "".
	preflightReport = "preflight"
	// backupReport is the same for Backup.Check.
	backupReport = "backup-check"
	// preflightWait limits the wait for the checks. They continue, so a retry can get their result.
	preflightWait = 20 * time.Second
	// withNotes is the query without which releases 0.6.0 and 0.7.0 omit ErrConfigMissing.
	withNotes = "notes"
)

// ErrConfigMissing is the result of Service.Preflight if the configuration file no longer exists,
// and the running configuration passes the checks. It is no failure, because a start script may
// generate that file and delete it again. Peers match its text.
var ErrConfigMissing = errors.New("the configuration file is missing")

// runCheck requests a kind of report from a member, and returns its problem with the given code.
func (s *Service) runCheck(ctx context.Context, id, kind string, code health.Code) *health.Member {
	var problem string
	member, _ := strconv.ParseUint(id, 16, 64) // Call rejects an unknown member
	report, err := s.Reports.Call(ctx, group.MemberID(member), kind, withNotes)
	if err = cmp.Or(err, json.Unmarshal(report, &problem)); err != nil {
		problem = err.Error()
	}
	switch problem {
	case "":
		return new(health.Member)
	case ErrConfigMissing.Error():
		return &health.Member{ConfigMissing: true}
	}
	return new(s.forCaller(ctx, health.Absent("", code, problem)))
}

func (s *Service) reportPreflight([]byte) (any, error) {
	run := s.preflight.start(s.Preflight)
	if !wait.Within(preflightWait, run.done) {
		return "they have not completed yet: check the disks, and retry with --wait", nil
	}
	return run.problem, nil
}

func (s *Service) reportBackup([]byte) (any, error) {
	run := s.backupCheck.start(func() error {
		if s.Backup == nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(context.Background(), preflightWait)
		defer cancel()
		if err := s.Backup.Check(ctx); err != nil {
			return fmt.Errorf("a test failed: %w", err)
		}
		return nil
	})
	if !wait.Within(preflightWait, run.done) { // a share that hangs ignores the context
		return "it does not respond: check the share or the object store", nil
	}
	return run.problem, nil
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
