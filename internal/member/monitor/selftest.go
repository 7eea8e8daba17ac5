package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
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
	// The results of checkDisk, checkLimits, checkOldCopies and watchResources.
	disk, limits, copies, trends []health.Observation
}

// ObserveResources reports the latest results for the disk, the memory and the network.
func (in *Inspector) ObserveResources() []health.Observation {
	t := &in.selfTest
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Concat(t.disk, t.limits, t.copies, t.trends)
}

// SelfTest is like Describe, but first checks the member's files and performs a linearizable read.
func (in *Inspector) SelfTest(ctx context.Context) health.Member {
	passed, err := in.selfTest.run(ctx, func(ctx context.Context) error {
		in.checkLimits()
		in.checkOldCopies()
		if in.checkDisk(); !in.Local.HasLeader() {
			return errNotTested
		}
		_, err := in.Local.Read(ctx)
		return err
	})
	m := in.Describe()
	m.Confirmed, m.Stopping = passed, in.selfTest.stopping.Load()
	if m.Safeguards = maps.Clone(in.Safeguards); m.Safeguards != nil {
		m.Safeguards["archive"] = in.archiveIdentity()
		if in.Machine.TLSSafeguards != nil {
			maps.Copy(m.Safeguards, in.Machine.TLSSafeguards())
		}
	}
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
		return false, local.ErrTimeout
	}
	return t.err == nil && time.Since(t.ended) < selfTestMaxAge, t.err
}

func (t *selfTest) runTest(test func(context.Context) error) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), selfTestTimeout, local.ErrTimeout)
	defer cancel()
	err := test(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.running)
	t.running, t.ended, t.err = nil, time.Now(), err
}

// checkDisk checks the member's files and the free space. Open files stay usable after they are
// deleted, so the member would otherwise notice only at its next restart.
func (in *Inspector) checkDisk() {
	var found []health.Observation
	err := in.CheckFiles()
	lost := errors.Is(err, datadir.ErrDamaged) || errors.Is(err, errFilesGone)
	if lost {
		found = append(found, health.Observation{Code: health.DataLost, Detail: err.Error()})
	} else if err != nil {
		found = append(found, health.Observation{Code: health.DataUnreadable, Detail: err.Error()})
	} else {
		_ = in.Store.CheckFiles() // package integrity reports the result
	}
	if in.Machine.ObserveTLS != nil {
		found = append(found, in.Machine.ObserveTLS()...)
	}
	setup := in.Machine.Setup
	if datadir.IsFull(in.FS, in.DataDir) || setup != nil && datadir.IsFull(in.FS, setup.LogDir) {
		found = append(found, health.Observation{Code: health.DiskFull})
	}
	// The database can grow to its quota, and a snapshot from the leader takes as much again.
	if usage, err := disk.Usage(in.FS, in.DataDir); err == nil && !in.Local.Policy.SharesMachine {
		need := cmp.Or(2*max(in.Quota(), 0), minFreeBytes) - in.Store.PhysicalBytes()
		if free := int64(usage.AvailBytes); free < need {
			found = append(found, health.Observation{Code: health.DiskLow, Detail: fmt.Sprintf(
				"%s is free, but it may need %s", terminal.Size(free), terminal.Size(need))})
		}
	}
	in.selfTest.mu.Lock()
	defer in.selfTest.mu.Unlock()
	if lost && !slices.Contains(in.selfTest.disk, found[0]) {
		in.Local.Logger.Error("the member cannot restart from its data directory; run \"kvorum "+
			"snapshot save\" before you stop it", "error", err)
	}
	in.selfTest.disk = found
}

var errFilesGone = errors.New("the files were deleted or replaced while the member was running")

// CheckFiles returns an error if the data directory as a whole is lost.
func (in *Inspector) CheckFiles() error {
	gone := fmt.Errorf("%s: %w", in.DataDir, errFilesGone)
	if in.Local.Etcd() != nil { // the Raft log is still etcd's
		if _, err := in.FS.Stat(in.StatePath()); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return gone
	}
	if in.Local.Replica() == nil {
		return nil
	}
	if id, err := in.VerifyFiles(); err != nil || id.Disk == in.Local.Disk() {
		return err
	}
	return gone
}
