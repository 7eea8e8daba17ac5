package sim

import (
	"math/rand/v2"
	"time"

	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Timing of a run.
const (
	// faultTime is the duration of the phase with faults and client load.
	faultTime = 30 * time.Second
	// healTime is how long the group may take after healing to serve on every member and to
	// converge.
	healTime = 30 * time.Second
	// tickInterval is the tick interval of an accurate clock.
	tickInterval = 100 * time.Millisecond
	// electionTicks and heartbeatTicks are the production defaults.
	electionTicks   = 10
	heartbeatTicks  = 1
	electionTimeout = electionTicks * tickInterval
	// writeTimeout and readTimeout are the clients' request timeouts.
	writeTimeout = 3 * time.Second
	readTimeout  = 2 * time.Second
)

// profile holds the parameters that are drawn once per seed, including the types and intensity of
// faults. This is swarm testing: runs with only some fault types reach states that runs with all of
// them do not.
type profile struct {
	members   int
	realStore bool

	clients      int
	watchers     int // real store only
	ringBytes    int // size of a member's buffer of recent events
	pumpMean     time.Duration
	holders      int  // lease holders; real store only
	users        bool // exercise auth; real store only
	autopilot    bool // autopilot replaces wiped members; requires tenants
	tenants      bool // exercise the feature level, attribution and quotas; real store only
	locks        bool // clients compete for a lock; real store only
	corrupts     bool // databases become corrupt; real store only
	pastReads    bool // transactions read at past revisions; real store only
	watchJumps   bool // watches start at random revisions; real store only
	crowded      bool // enable bursts of concurrent writes
	quiet        bool // few requests, except for a burst with each fault
	thinkMean    time.Duration
	keys         int
	valueBytes   int
	opWeights    [numOps]int
	batchMax     int // commands per batch
	appendBytes  uint64
	segmentBytes int64
	cacheBytes   int64
	keepBytes    int64 // log retained for lagging followers
	logBytes     int64 // log size that triggers a state machine flush
	catchUpBytes int64 // log retained for the recipient of a snapshot
	inboxBytes   int64
	waitTicks    int
	quick        bool // the loop applies small entries inline
	flushEvery   time.Duration
	pipelineFrom group.Index // the entry that enables pipelining on a member that applies it

	delayMin, delayMax time.Duration
	farDelays          []time.Duration // extra latency for each initial member
	dropPercent        int
	repeatPercent      int
	holdPercent        int // share of messages with a very long delay
	streamBreakPercent int
	clockPercent       []int // each member's clock rate

	syncMin, syncMax time.Duration
	stallPercent     int
	lateTasks        bool // see pauses.go
	stallsDatabases  bool // see databasestall.go
	flipsBits        bool // see corruption.go

	// The maintenance of the real store; see maintenance.go.
	engineFlushes, defragments, backups, nearlyFull bool

	operators     int // clients that change the membership
	changeMean    time.Duration
	changeWeights [numChanges]int
	jointPercent  int           // share of joint configurations that get an extra fault
	lossAt        time.Duration // when all machines but one are lost; 0 = never

	witness    witnessProfile
	congestion congestion

	faultEvery time.Duration
	faults     []fault // enabled faults, all equally likely
}

type opKind int

const (
	opPut opKind = iota
	opGet
	opDelete
	opCompareAndPut
	opRange
	opStaleGet
	opStaleRange
	opCompact
	numOps
)

func drawProfile(rng *rand.Rand, members int, store string) profile {
	between := func(lo, hi int) int { return lo + rng.IntN(hi-lo+1) }
	ms := func(lo, hi int) time.Duration {
		return time.Duration(between(lo*1000, hi*1000)) * time.Microsecond
	}
	sometimes := func(n int) int { // 0 in half of all runs
		if rng.IntN(2) == 0 {
			return 0
		}
		return between(1, n)
	}
	p := profile{
		members:      pick(rng, 1, 3, 3, 3, 3, 5),
		realStore:    rng.IntN(4) == 0,
		clients:      between(3, 8),
		thinkMean:    ms(40, 160),
		keys:         between(2, 8),
		valueBytes:   pick(rng, 8, 8, 40, 300, 1500),
		batchMax:     pick(rng, 1, 4, 100),
		appendBytes:  pick(rng, uint64(100), 1000, 1<<20),
		segmentBytes: pick(rng, int64(512), 2048, 8192, 65536),
		cacheBytes:   pick(rng, int64(-1), 300, 1<<20),
		keepBytes:    pick(rng, int64(0), 500, 4000, 100_000),
		logBytes:     pick(rng, int64(2000), 20_000, 1<<20),
		catchUpBytes: pick(rng, int64(2000), 20_000, 1<<20),
		inboxBytes:   pick(rng, int64(3000), 1<<20, 1<<20),
		waitTicks:    pick(rng, 20, 100, 100),
		quick:        rng.IntN(2) == 0,
		crowded:      rng.IntN(4) == 0,
		flushEvery:   ms(200, 5000),

		delayMax:           ms(1, 60),
		dropPercent:        sometimes(10),
		repeatPercent:      sometimes(10),
		holdPercent:        sometimes(5),
		streamBreakPercent: sometimes(60),

		syncMin:      ms(0, 1),
		syncMax:      ms(1, 20),
		stallPercent: sometimes(3),

		faultEvery: ms(500, 6000),
	}
	for i := range p.opWeights {
		p.opWeights[i] = between(0, 4)
	}
	p.opWeights[opPut] += 3
	p.opWeights[opGet] += 2
	p.opWeights[opCompact] = sometimes(1)
	if members != 0 {
		p.members = members
	}
	switch store {
	case StoreReal:
		p.realStore = true
	case StoreMemory:
		p.realStore = false
	}
	if p.realStore {
		p.watchers = between(0, 4)
		p.ringBytes = pick(rng, 1, 1000, 5000, 1<<20)
		p.pumpMean = ms(5, 800)
		p.holders = between(0, 3)
		p.users = rng.IntN(2) == 0
	}
	for range p.members {
		p.clockPercent = append(p.clockPercent, pick(rng, 100, 100, 100, 90, 110, 70, 140))
	}
	for f := range numFaults {
		if rng.IntN(3) > 0 {
			p.faults = append(p.faults, f)
		}
	}
	for range p.members {
		p.farDelays = append(p.farDelays, pick(rng, 0, 0, 0, 0, ms(10, 150)))
	}
	return p
}

// farDelay returns the extra latency of messages to or from a member.
func (p *profile) farDelay(id group.MemberID) time.Duration {
	if int(id) > len(p.farDelays) {
		return 0
	}
	return p.farDelays[id-1]
}

// limits returns the driver limits of each member.
func (p *profile) limits() driver.Limits {
	return driver.Limits{
		// As in production, the entries in flight to a follower fit into its inbox.
		Core:         core.Limits{AppendBytes: p.appendBytes, InflightBytes: uint64(p.inboxBytes)},
		CommandBytes: 1 << 20, BatchCommands: p.batchMax, BatchBytes: 1 << 20,
		QueuedCommands: 1000, QueuedBytes: 1 << 20, WaitingReads: 1000,
		InboxBytes: p.inboxBytes, WaitTicks: p.waitTicks,
		LogKeepBytes: p.keepBytes, LogFlushBytes: p.logBytes, LogCatchUpBytes: p.catchUpBytes,
		SegmentBytes: p.segmentBytes,
	}
}

// drawMembership draws the membership changes of a profile; half of the runs have none. It uses a
// separate random source, so that runs without membership changes are not affected by it.
func drawMembership(rng *rand.Rand, p *profile) {
	if rng.IntN(2) == 0 {
		return
	}
	p.operators = 1 + rng.IntN(2)
	p.changeMean = time.Duration(200+rng.IntN(3000)) * time.Millisecond
	for i := range p.changeWeights {
		p.changeWeights[i] = rng.IntN(4)
	}
	p.changeWeights[changeGrow] += 2
	p.changeWeights[changePromote] += 3
	if !p.realStore {
		p.changeWeights[changeReuse] = 0 // rejecting a reused ID requires a member table
	}
	p.jointPercent = pick(rng, 0, 20, 60)
	if rng.IntN(2) == 0 {
		p.faults = append(p.faults, faultWipe)
	}
	if rng.IntN(4) == 0 {
		p.lossAt = drawTime(rng, faultTime/10, faultTime*9/10)
	}
}

func pick[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

// drawTime returns a uniformly random duration in [lo, hi].
func drawTime(rng *rand.Rand, lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(rng.Int64N(int64(hi-lo)+1))
}

// drawMean returns an exponentially distributed duration with the given mean.
func drawMean(rng *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration(rng.ExpFloat64() * float64(mean))
}
