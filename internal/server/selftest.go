package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	// A self-test fails after selfTestTimeout. A caller waits only for selfTestWait, so that a slow
	// member still responds. It then gets the previous result, unless that is a success older than
	// selfTestMaxAge.
	selfTestTimeout = 3 * time.Second
	selfTestWait    = 400 * time.Millisecond
	selfTestMaxAge  = time.Second

	// minFreeBytes is the disk space that a member without a quota should have.
	minFreeBytes = 4 << 30
)

// selfTest holds the results of the checks that may block: those of the disk and of a linearizable
// read. It is safe for concurrent use.
type selfTest struct {
	stopping atomic.Bool

	mu sync.Mutex
	// running is closed when the current test ends, and nil if there is none. began is when that
	// test started. ended and err describe the previous one.
	running      chan struct{}
	began, ended time.Time
	err          error
	// The results of checkDisk, checkLimits and watchResources.
	disk, limits, trends []health.Observation
}

func (t *selfTest) observed() []health.Observation {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Concat(t.disk, t.limits, t.trends)
}

// SelfTest is like Describe, but first checks the member's files and performs a linearizable read.
func (s *Server) SelfTest(ctx context.Context) health.Member {
	passed, err := s.selfTest.run(ctx, func(ctx context.Context) error {
		s.checkLimits()
		if s.checkDisk(); !s.HasLeader() {
			return errNotTested
		}
		_, err := s.member.Read(ctx)
		return err
	})
	m := s.Describe()
	m.Confirmed, m.Stopping = passed, s.selfTest.stopping.Load()
	if err != nil && err != errNotTested {
		m.ReadError = err.Error()
	}
	return m
}

var errNotTested = errors.New("a read requires a leader")

// run starts a test unless one is running, and returns the latest result, if there is one.
func (t *selfTest) run(ctx context.Context, test func(context.Context) error) (bool, error) {
	t.mu.Lock()
	if t.running == nil {
		t.running, t.began = make(chan struct{}), time.Now()
		go t.runTest(test) // a stalled disk can block it forever, so nothing waits for it
	}
	done := t.running
	t.mu.Unlock()
	select {
	case <-done:
	case <-time.After(selfTestWait):
	case <-ctx.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running != nil && time.Since(t.began) > selfTestTimeout {
		return false, ErrTimeout
	}
	return t.err == nil && time.Since(t.ended) < selfTestMaxAge, t.err
}

func (t *selfTest) runTest(test func(context.Context) error) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), selfTestTimeout, ErrTimeout)
	defer cancel()
	err := test(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.running)
	t.running, t.ended, t.err = nil, time.Now(), err
}

// checkDisk checks the member's files and the free space. Open files stay usable after they are
// deleted, so the member would otherwise notice only at its next restart.
func (s *Server) checkDisk() {
	var found []health.Observation
	err := s.checkFiles()
	lost := errors.Is(err, datadir.ErrDamaged) || errors.Is(err, errFilesGone)
	if lost {
		found = append(found, health.Observation{Code: health.DataLost, Detail: err.Error()})
	} else if err != nil {
		found = append(found, health.Observation{Code: health.DataUnreadable, Detail: err.Error()})
	} else {
		_ = s.store.CheckFiles() // package integrity reports the result
	}
	// The disk is the root's to report. The database can grow to its quota, and a snapshot from
	// the leader takes the same amount again.
	if usage, err := s.cfg.FS.GetDiskUsage(s.cfg.DataDir); err == nil && s.cfg.Logical == nil {
		need := cmp.Or(2*max(s.Quota(), 0), minFreeBytes) - s.store.PhysicalBytes()
		if free := int64(usage.AvailBytes); usage.TotalBytes > 0 && free < need {
			found = append(found, health.Observation{Code: health.DiskLow, Detail: fmt.Sprintf(
				"%s is free, but it may need %s", terminal.Size(free), terminal.Size(need))})
		}
	}
	s.selfTest.mu.Lock()
	defer s.selfTest.mu.Unlock()
	if lost && !slices.Contains(s.selfTest.disk, found[0]) {
		s.cfg.Logger.Error("the member cannot restart from its data directory; run \"kvorum "+
			"snapshot save\" before you stop it", "error", err)
	}
	s.selfTest.disk = found
}

var errFilesGone = errors.New("the files were deleted or replaced while the member was running")

func (s *Server) checkFiles() error {
	gone := fmt.Errorf("%s: %w", s.cfg.DataDir, errFilesGone)
	if s.migrator.Following() { // the Raft log is still etcd's
		if _, err := s.cfg.FS.Stat(s.dir.StatePath()); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return gone
	}
	if s.replica.Load() == nil {
		return nil
	}
	if id, err := (internals{s}).VerifyFiles(); err != nil || id.Disk == s.disk {
		return err
	}
	return gone
}
