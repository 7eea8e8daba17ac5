package space

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// A write fills the disks of all members. A member that is short of space therefore announces its
// grant to the others, which slow or reject their own clients' writes if a quorum depends on that
// member. Releases up to 0.7.0 ignore announcements and send none.

const (
	// diskReport is the kind of report whose query is an announcement: a member ID and a grant.
	diskReport = "disk-space"
	// announceInterval is the interval at which an unchanged announcement is repeated.
	announceInterval = 500 * time.Millisecond
	// announcementTTL ends the effect of a member that has stopped.
	announcementTTL = 4 * time.Second
	// transferDelay is how long a leader may be short of space before it transfers leadership, and
	// transferInterval the shortest time between two attempts.
	transferDelay    = time.Second
	transferInterval = 3 * time.Second
)

// announcement is the grant of a member that is short of space.
type announcement struct {
	grantBytes int64
	at         time.Time
}

// peerDisks holds the announcements of the other members. It is safe for concurrent use.
type peerDisks struct {
	mu    sync.Mutex
	short map[group.MemberID]announcement
}

func (p *peerDisks) set(id group.MemberID, grantBytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.short == nil {
		p.short = make(map[group.MemberID]announcement)
	}
	p.short[id] = announcement{grantBytes, time.Now()}
}

// grants returns the grants of the peers that are short of space.
func (p *peerDisks) grants() map[group.MemberID]int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.short, func(_ group.MemberID, a announcement) bool {
		return a.grantBytes == disk.Unlimited || time.Since(a.at) > announcementTTL
	})
	grants := make(map[group.MemberID]int64)
	for id, a := range p.short {
		grants[id] = a.grantBytes
	}
	return grants
}

func (p *peerDisks) isEmpty() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.short) == 0
}

// receiveAnnouncement is a peerrpc.Reporter.
func (d *Disk) receiveAnnouncement(query []byte) (any, error) {
	var id uint64
	var grantBytes int64
	if _, err := fmt.Sscan(string(query), &id, &grantBytes); err != nil {
		return nil, fmt.Errorf("invalid announcement of disk space: %w", err)
	}
	if _, isMember := d.cfg.Local.MemberTable().Lookup(group.MemberID(id)); isMember {
		d.peers.set(group.MemberID(id), max(grantBytes, 0))
		wait.Signal(d.sampleDue)
	}
	return struct{}{}, nil
}

// announce sends the member's grant while it is short of space, and once when that has ended. A
// lost or reordered announcement is corrected by the next one, or expires.
func (s *sampler) announce(own disk.Headroom) {
	last, next := s.announced, announcement{disk.Unlimited, time.Now()}
	if own.IsShort() {
		next.grantBytes = own.GrantBytes()
	} else if last.at.IsZero() || last.grantBytes == disk.Unlimited {
		return
	}
	// An announcement causes a sample on the peer, so announcing every sample would never end.
	isSimilar := max(last.grantBytes, next.grantBytes)-min(last.grantBytes, next.grantBytes) <=
		next.grantBytes/8
	if isSimilar && time.Since(last.at) < announceInterval {
		return
	}
	s.announced = next
	self := s.cfg.Local
	query := fmt.Sprint(uint64(self.ID()), next.grantBytes)
	for _, m := range self.Members() {
		if m.ID != self.ID() && self.Connected(m.ID) {
			s.tasks.TryGo(func(ctx context.Context) {
				_, _ = s.cfg.Reports.Report(ctx, m.ID, diskReport, query)
			})
		}
	}
}

// clusterGrants returns what a quorum and the leader can store. Each is disk.Unlimited unless
// a shortage limits it.
func (s *sampler) clusterGrants(own disk.Headroom) (quorumBytes, leaderBytes int64) {
	self := s.cfg.Local
	grants := s.peers.grants()
	if own.IsShort() {
		grants[self.ID()] = own.GrantBytes()
	}
	if len(grants) == 0 || self.Replica() == nil {
		return disk.Unlimited, disk.Unlimited
	}
	leaderBytes, isLeaderShort := grants[self.Leadership().Leader]
	if !isLeaderShort {
		leaderBytes = disk.Unlimited
	}
	isUp := func(id group.MemberID) bool {
		if id.IsWitness() {
			// A member checks only the new witness of a replacement. The other one counts as down.
			witness, _ := self.Replica().Witness()
			return witness.ID == id && witness.Health == replica.WitnessHealthy
		}
		return id == self.ID() || self.Connected(id)
	}
	return quorumGrant(self.MemberTable().Config, grants, isUp), leaderBytes
}

// quorumGrant returns the largest grant that a quorum of the reachable voters can store. grants has
// the members that are short of space. A witness needs no space, but must be reachable too.
func quorumGrant(
	config group.Configuration, grants map[group.MemberID]int64, isUp func(group.MemberID) bool,
) int64 {
	var holders, short []group.MemberID
	witnesses := []group.MemberID{config.Witness, config.WitnessOutgoing}
	for _, id := range slices.Concat(config.Voters, config.VotersOutgoing, witnesses) {
		_, isShort := grants[id]
		switch {
		case id == 0: // there is no such witness
		case !isUp(id) || slices.Contains(holders, id) || slices.Contains(short, id):
		case isShort:
			short = append(short, id)
		default:
			holders = append(holders, id)
		}
	}
	slices.SortFunc(short, func(a, b group.MemberID) int {
		return cmp.Compare(grants[b], grants[a])
	})
	grantBytes := int64(disk.Unlimited)
	for _, id := range short {
		if config.IsQuorum(holders...) {
			break
		}
		holders = append(holders, id)
		grantBytes = grants[id]
	}
	return grantBytes
}

// mustYield reports whether the other voters are a quorum only with the witness. The witness
// replaces only a voter that is unreachable, so this member must not stay up with a full disk.
func (s *sampler) mustYield(now *sample) bool {
	self := s.cfg.Local
	if !now.own.IsShort() || now.quorumGrantBytes != disk.Unlimited || self.Replica() == nil {
		return false
	}
	config, short := self.MemberTable().Config, s.peers.grants()
	withSpace := slices.DeleteFunc(slices.Clone(config.Voters), func(id group.MemberID) bool {
		_, isShort := short[id]
		return isShort || id == self.ID() || !self.Connected(id)
	})
	return config.Witness != 0 && config.IsVoter(self.ID()) && !config.IsQuorum(withSpace...)
}

// avoidLeading transfers leadership if only a minority is short of space. A leader must store every
// entry, so it would limit the others.
func (s *sampler) avoidLeading(member *replica.Member, now *sample) {
	if !now.own.IsShort() {
		s.shortSince = time.Time{}
		return
	}
	if s.shortSince.IsZero() {
		s.shortSince = time.Now()
	}
	// Equal disks become short at almost the same time, and a transfer would not help.
	isUrgent := now.own.IsFull() || time.Since(s.shortSince) >= transferDelay
	isMinority := now.quorumGrantBytes == disk.Unlimited
	if !isUrgent || !isMinority || member.Leadership().Role != replica.Leader ||
		time.Since(s.lastTransfer) < transferInterval {
		return
	}
	s.lastTransfer = time.Now()
	s.tasks.TryGo(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, transferInterval)
		defer cancel()
		if err := s.transferLeadership(ctx, member); err != nil {
			s.cfg.Local.Logger.Warn("failed to transfer leadership; retrying", "error", err)
		}
	})
}

// transferLeadership chooses a voter that has space and keeps up. It does nothing if there is none.
func (d *Disk) transferLeadership(ctx context.Context, member *replica.Member) error {
	self := d.cfg.Local
	progress, err := member.Progress(ctx)
	if err != nil {
		return err
	}
	grants := d.peers.grants()
	for _, m := range self.Members() {
		_, isShort := grants[m.ID]
		if m.ID == self.ID() || m.IsLearner || isShort || self.IsCorrupt(m.ID) ||
			!core.CaughtUp(progress, self.ID(), m.ID) {
			continue
		}
		self.Logger.Warn("the disk is short of space; transferring leadership",
			"transferee", m.Name)
		return member.TransferLeadership(ctx, m.ID)
	}
	return nil
}

// IsFullAlone reports whether this member's disk is full while a quorum has space. The member then
// stores no entries, so that even its linearizable reads wait. Its clients should use another one.
func (d *Disk) IsFullAlone() bool {
	now := d.latest.Load()
	return now.own.IsFull() && now.quorumGrantBytes == disk.Unlimited
}
