package space

import (
	"cmp"
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

const (
	// sampleInterval is the shortest time between two samples.
	sampleInterval = 50 * time.Millisecond
	// quietInterval is the time between two samples without writes, while space is short.
	quietInterval = time.Second
	// idleShare is the part of the reserve that writes may take on an outdated sample.
	idleShare = 8
	// graceShare is the part of a segment that a follower still stores on a full disk, so that
	// a short shortage causes no lag. The Raft log has usually allocated that space already.
	graceShare = 4
	// reclaimPause follows each attempt to free the space of compacted revisions.
	reclaimPause = 250 * time.Millisecond
)

// sampler is the state of the goroutine that measures the disk.
type sampler struct {
	*Disk
	tasks *supervisor.Supervisor
	// hasUsedGrace is set while the follower's limit on entries is not renewed.
	hasUsedGrace bool
	// shortSince is the time since which the disk has been short of space, or zero.
	shortSince   time.Time
	lastTransfer time.Time
	announced    announcement
}

// runSampler takes a sample after writes. It polls only while a disk is short of space, so that an
// idle member causes no wakeups.
func (s *sampler) runSampler(ctx context.Context) {
	s.stopping.Store(new(ctx.Done()))
	for wait.For(ctx, sampleInterval) {
		select {
		case <-s.sampleDue:
		case <-time.After(quietInterval):
			if !s.latest.Load().own.NeedsReclaim() && s.peers.isEmpty() {
				s.awaitWrite(ctx)
			}
		case <-ctx.Done():
			return
		}
		s.step()
	}
}

// awaitWrite sleeps until the next write. Another program can fill the disk meanwhile, so a burst
// of writes must not start on the last sample.
func (s *sampler) awaitWrite(ctx context.Context) {
	idleLimit := s.reservedBytes.Load() + s.latest.Load().own.ReserveBytes()/idleShare
	s.limitBytes.Store(min(s.limitBytes.Load(), idleLimit))
	wait.On(ctx, s.sampleDue)
}

// step takes a sample, and acts on it.
func (s *sampler) step() {
	// The count is read first, so that the measurement includes all of these writes.
	releasedBytes := s.releasedBytes.Load()
	hasFailed := s.hasFailedRecently()
	state, log := s.measure(hasFailed)
	if state.NeedsReclaim() {
		wait.Signal(s.reclaimDue)
	}
	last := s.latest.Load()
	next := &sample{at: time.Now(), own: state, hasFailed: hasFailed, replaced: make(chan struct{})}
	if log.GrantBytes() < state.GrantBytes() {
		next.own = log
	}
	grantBytes := next.own.GrantBytes()
	var leaderGrantBytes int64
	next.quorumGrantBytes, leaderGrantBytes = s.clusterGrants(next.own)
	next.yields = s.mustYield(next)
	grantBytes = min(grantBytes, next.quorumGrantBytes, leaderGrantBytes)
	if grantBytes == 0 {
		next.fullSince = cmp.Or(last.fullSince, next.at)
	}
	s.limitBytes.Store(releasedBytes + grantBytes)
	s.latest.Store(next)
	close(last.replaced)

	s.logChange(last, next)
	// A member of an etcd cluster has no replica.
	if member := s.cfg.Local.Replica(); member != nil {
		member.LimitLog(log.LogLimitBytes(member.Status().LogBytes), s.PinnedLog())
		s.limitAppends(member, next)
		s.announce(next.own)
		s.avoidLeading(member, next)
	}
}

// measure returns the disks of the database and of the Raft log, which are often the same.
func (s *sampler) measure(hasFailed bool) (state, log disk.Headroom) {
	state, log = s.measureDir(s.cfg.StateDir), s.measureDir(s.cfg.LogDir)
	isSameDisk := disk.IsSameDisk(state.FreeBytes, log.FreeBytes)
	if hasFailed {
		state.FreeBytes = 0
	}
	if state.IsHalfFree() {
		return state, log // the size of the database has no effect, and takes longer to get
	}
	state.DatabaseBytes = s.cfg.Store.PhysicalBytes()
	if isSameDisk {
		log.FreeBytes = min(log.FreeBytes, state.FreeBytes)
		log.DatabaseBytes = state.DatabaseBytes
	}
	return state, log
}

func (s *sampler) measureDir(dir string) disk.Headroom {
	usage, err := disk.Usage(s.cfg.FS, dir)
	if err != nil {
		return unknownDisk
	}
	return disk.HeadroomOf(usage)
}

// limitAppends keeps the leader's entries from filling the disk. A follower whose disk is smaller
// than those of a quorum falls behind, instead of limiting the others.
func (s *sampler) limitAppends(member *replica.Member, now *sample) {
	own := now.own
	// If no quorum has space, all members reject the writes that add data. The remaining ones, such
	// as deletes, need this follower, and may use its reserve.
	isNeeded := now.quorumGrantBytes == 0
	if !own.IsShort() || isNeeded || now.yields {
		s.hasUsedGrace = false
		member.LimitAppends(disk.Unlimited)
		return
	}
	spareBytes := max(own.FreeBytes-own.ReserveBytes(), 0)
	if spareBytes > 0 || !s.hasUsedGrace {
		member.LimitAppends(spareBytes/2 + s.cfg.SegmentBytes/graceShare)
	}
	s.hasUsedGrace = spareBytes == 0
}

func (s *sampler) logChange(last, now *sample) {
	wasFull, isFull := !last.fullSince.IsZero(), !now.fullSince.IsZero()
	log := s.cfg.Local.Logger
	switch {
	case isFull && !wasFull && now.own.IsFull():
		log.Warn("rejecting writes, because the disk is nearly full; free up or add disk space",
			"free-bytes", now.own.FreeBytes, "reserve-bytes", now.own.ReserveBytes())
	case isFull && !wasFull:
		log.Warn("rejecting writes, because the disks of other members are nearly full; run " +
			"\"kvorum status\" to find those members")
	case wasFull && !isFull:
		log.Info("disk space is available again; accepting writes")
	}
}

// runReclaimer frees the space of compacted revisions whenever a sample requires that.
func (d *Disk) runReclaimer(ctx context.Context) {
	for wait.On(ctx, d.reclaimDue) {
		// The store logs a merge that does not fit, and the next sample causes a retry.
		_ = d.cfg.Store.FreeSpace(ctx, d.latest.Load().own.IsFull())
		wait.For(ctx, reclaimPause)
	}
}
