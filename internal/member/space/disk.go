package space

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrDiskFull is returned for a write that adds data while the disk of the member, of the leader,
// or of too many voters is nearly full. Such a write was not applied.
var ErrDiskFull = errors.New("not enough disk space; nothing was written: free up or add disk " +
	"space, " + health.OrCompact)

// rejectAfter is how long writes wait on a full disk before they are rejected. Truncating the Raft
// log or merging files may free space in that time.
const rejectAfter = time.Second

// writeRetryInterval is the time between two attempts of a write that has found the disk full.
const writeRetryInterval = 250 * time.Millisecond

// DiskStore is the part of store.Store that a Disk uses.
type DiskStore interface {
	PhysicalBytes() int64
	FreeSpace(ctx context.Context, thorough bool) error
}

// DiskConfig connects a Disk to its member.
type DiskConfig struct {
	Local   *local.Member
	Store   DiskStore
	Reports *peerrpc.Reports
	FS      vfs.FS
	// StateDir and LogDir are the directories of the database and of the Raft log.
	StateDir, LogDir string
	// SegmentBytes is the size of a segment of the Raft log.
	SegmentBytes int64
}

// Disk slows and rejects writes before the disk is full. It limits nothing before Start, or while
// the free space is unknown. Its methods are safe for concurrent use.
type Disk struct {
	// PinnedLog returns the first entry of the Raft log that must stay even if that slows writes,
	// or 0. It may be replaced before Start.
	PinnedLog func() group.Index

	cfg        DiskConfig // set by Start
	sampleDue  chan struct{}
	reclaimDue chan struct{}
	peers      peerDisks

	// These count bytes since the start. A write may start while reservedBytes <= limitBytes.
	// Invariant: releasedBytes <= reservedBytes.
	reservedBytes, releasedBytes, limitBytes atomic.Int64

	// stopping is closed when the member stops. It is nil before Start.
	stopping atomic.Pointer[<-chan struct{}]
	// failedAt is the time at which a write last found the disk full, or nil.
	failedAt atomic.Pointer[time.Time]
	// delayedAt is the time at which a write last waited while a quorum was short of space, or nil.
	delayedAt atomic.Pointer[time.Time]

	latest      atomic.Pointer[sample]
	overdraftMu sync.Mutex // see tryOverdraw
}

// sample is the result of one measurement. It is immutable.
type sample struct {
	at  time.Time
	own disk.Headroom
	// hasFailed is set if own has no free space because a write has failed, whatever was measured.
	hasFailed bool
	// quorumGrantBytes is what a quorum of the voters can store, or disk.Unlimited if no
	// voter of that quorum is short of space.
	quorumGrantBytes int64
	// yields is set if the member must stop once its disk is full; see mustYield.
	yields bool
	// fullSince is the time since which no write may start, or zero.
	fullSince time.Time
	// replaced is closed when the next sample has been taken.
	replaced chan struct{}
}

// unknownDisk stands for a disk whose free space cannot be measured. It is far enough below
// disk.Unlimited for sums not to overflow.
var unknownDisk = disk.Headroom{FreeBytes: disk.Unlimited / 4}

// NewDisk returns a Disk that has not started.
func NewDisk() *Disk {
	d := &Disk{sampleDue: make(chan struct{}, 1), reclaimDue: make(chan struct{}, 1)}
	d.PinnedLog = func() group.Index { return 0 }
	d.limitBytes.Store(disk.Unlimited)
	d.latest.Store(&sample{
		own: unknownDisk, quorumGrantBytes: disk.Unlimited, replaced: make(chan struct{}),
	})
	return d
}

// Start takes the first sample, and starts the tasks.
func (d *Disk) Start(tasks *supervisor.Supervisor, cfg DiskConfig) {
	d.cfg = cfg
	cfg.Reports.ServeReport(diskReport, d.receiveAnnouncement)
	s := &sampler{Disk: d, tasks: tasks}
	s.step()
	tasks.Go(s.runSampler)
	tasks.Go(d.runReclaimer)
}

// Wrote must be called whenever the member has written to its Raft log. It does not block.
func (d *Disk) Wrote() { wait.Signal(d.sampleDue) }

// AwaitSpace delays the retry of a flush or a write to the Raft log that has found the disk full.
// It lets the write fail while the member starts or stops, because neither may take forever,
// and if a witness must take its place.
func (d *Disk) AwaitSpace(cause error) (mustRetry bool) {
	stopping := d.stopping.Load()
	if stopping == nil || d.latest.Load().yields {
		return false
	}
	if !d.hasFailedRecently() {
		d.cfg.Local.Logger.Warn("a write is waiting for disk space; free up or add disk space",
			"error", cause)
	}
	d.failedAt.Store(new(time.Now()))
	wait.Signal(d.sampleDue)
	return !wait.Within(writeRetryInterval, *stopping)
}

// hasFailedRecently reports whether the disk counts as full, whatever its free space is. That space
// does not reflect the quota of a user.
func (d *Disk) hasFailedRecently() bool { return d.HasFailedWithin(2 * writeRetryInterval) }

// HasFailedWithin reports whether a write has found the disk full within a period before now.
func (d *Disk) HasFailedWithin(period time.Duration) bool {
	failedAt := d.failedAt.Load()
	return failedAt != nil && time.Since(*failedAt) < period
}

// TryReserve implements admission.Disk.
func (d *Disk) TryReserve(sizeBytes int64) bool {
	if d.reservedBytes.Add(sizeBytes) <= d.limitBytes.Load() {
		return true
	}
	d.reservedBytes.Add(-sizeBytes)
	return false
}

// Reserve implements admission.Disk.
func (d *Disk) Reserve(ctx context.Context, sizeBytes int64) error {
	for {
		last := d.latest.Load()
		if d.IsQuorumShort() {
			d.delayedAt.Store(new(time.Now()))
		}
		wait.Signal(d.sampleDue)
		if !wait.On(ctx, last.replaced) {
			return context.Cause(ctx)
		}
		now := d.latest.Load()
		switch {
		case !now.fullSince.IsZero():
			if time.Since(now.fullSince) >= rejectAfter {
				return ErrDiskFull
			}
		case sizeBytes > now.own.LargestWriteBytes():
			return ErrDiskFull
		case d.tryOverdraw(sizeBytes):
			return nil
		}
	}
}

// tryOverdraw is like TryReserve, but one write may exceed the limit. A write that is larger than
// a grant could otherwise never start.
func (d *Disk) tryOverdraw(sizeBytes int64) bool {
	d.overdraftMu.Lock()
	defer d.overdraftMu.Unlock()
	if d.reservedBytes.Load() >= d.limitBytes.Load() {
		return false
	}
	d.reservedBytes.Add(sizeBytes)
	return true
}

// Release implements admission.Disk. The space counts as used until the next sample includes it.
func (d *Disk) Release(sizeBytes int64) { d.releasedBytes.Add(sizeBytes) }

// IsShort reports whether this member's disk is short of space.
func (d *Disk) IsShort() bool { return d.latest.Load().own.IsShort() }

// IsQuorumShort reports whether every quorum has a member whose disk is short of space.
func (d *Disk) IsQuorumShort() bool {
	return d.latest.Load().quorumGrantBytes != disk.Unlimited
}

// DelaysWrites reports whether a quorum has no space for any write, or too little for the rate at
// which this member receives them.
func (d *Disk) DelaysWrites() bool {
	delayedAt := d.delayedAt.Load()
	isDelaying := delayedAt != nil && time.Since(*delayedAt) < rejectAfter
	return d.latest.Load().quorumGrantBytes == 0 || (isDelaying && d.IsQuorumShort())
}

// Observe reports whether the member's own disk limits its writes.
func (d *Disk) Observe() []health.Observation {
	now := d.recentSample()
	own := now.own
	if !own.IsShort() {
		return nil
	}
	code := health.WritesSlowed
	if own.IsFull() {
		code = health.WritesRejected
	}
	detail := fmt.Sprintf("%s is free, and the reserve is %s", terminal.Size(own.FreeBytes),
		terminal.Size(own.ReserveBytes()))
	if now.hasFailed {
		detail = "a write has failed for lack of space, inodes or the user's disk quota"
	}
	return []health.Observation{{Code: code, Detail: detail}}
}

// recentSample wakes the sampler of an idle member. The wait is short, because the disk may hang.
func (d *Disk) recentSample() *sample {
	if last := d.latest.Load(); time.Since(last.at) > 2*quietInterval {
		wait.Signal(d.sampleDue)
		wait.Within(sampleInterval, last.replaced)
	}
	return d.latest.Load()
}
