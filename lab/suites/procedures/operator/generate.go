package operator

import (
	"math/rand/v2"
	"slices"
)

// Generate returns the sequence of a seed.
//
// Uniformly random steps would mostly leave a cluster that is down. A sequence is therefore a few
// incidents: some machines stop, the operator makes a mistake on some of them, they start in some
// order, and clients write. Each seed draws only two kinds of mistakes, so that one kind is often
// repeated or undone (Groce et al., "Swarm Testing", ISSTA 2012).
func Generate(seed uint64) Sequence {
	g := &generator{
		rand: rand.New(rand.NewPCG(seed, 0)), variation: rand.New(rand.NewPCG(seed, 1)),
	}
	g.Size = pick(g, 1, 2, 2, 2, 2, 2, 2, 3, 3, 3, 3, 5)
	g.Host = g.chance(25)
	g.Autopilot = !g.Host && g.chance(60)
	if !g.Host && g.hasWitness() && g.chance(20) {
		g.Bucket = pick(g, SlowBucket, ThrottledBucket)
	}
	first, second := pick(g, g.mistakes()...), pick(g, g.mistakes()...)
	if g.Host && g.chance(40) {
		g.rollingRestart(g.Size > 1 && g.chance(50))
	}
	if g.Size > 2 && g.variation.IntN(4) == 0 {
		g.restoreImages()
	}
	g.incident(first)
	for range pick(g, 1, 1, 2) {
		g.incident(pick(g, first, second))
	}
	if g.down != 0 {
		g.start(g.down)
	}
	if g.Bucket == "" && g.chance(30) || g.Host {
		g.Steps = slices.Insert(g.Steps, 0, Step{Disturb, g.some(g.production())})
	}
	return g.Sequence
}

type generator struct {
	Sequence
	rand *rand.Rand
	// variation draws the details that leave the incidents of a seed as they are.
	variation *rand.Rand
	down      Machines
	aside     Machines // machines whose volume is not mounted
	done      map[Action]bool
}

// mistakes returns the mistakes that the configuration allows, repeated by weight. Start stands for
// an outage without a mistake, and Unmount is usually followed by Mount.
func (g *generator) mistakes() []Action {
	all := []Action{Start, Revert, Revert, Revert, Wipe, Force, Restore, Clone}
	all = append(all, Unmount, Unmount, Unmount, Unmount, Unmount)
	if g.Size > 1 {
		all = append(all, Swap)
	}
	if g.Host {
		all = append(all, Clone, Preload, Preload)
	} else {
		all = append(all, Recover, Recover, Recover, Recover, RestorePlain)
	}
	if g.Bucket != "" { // a bucket is not copied, and has no mount options
		return slices.DeleteFunc(all, func(a Action) bool { return a == Clone })
	}
	if g.hasWitness() {
		all = append(all, Start, CopyWitness, RevertWitness, EmptyWitness, ProtectWitness)
	}
	if !g.Host && g.hasWitness() {
		all = append(all, Recover, Recover, Recover, CopyWitness)
	}
	if !g.Host && g.Size > 2 {
		all = append(all, Fill, Fill)
	}
	return all
}

func (g *generator) incident(mistake Action) {
	if g.done[Fill] || mistake == Clone && g.done[Clone] {
		mistake = Start // there is room for one staging copy, and for no other disk on a full one
	}
	if g.aside != 0 && g.chance(80) {
		g.mountLate()
		return
	}
	switch mistake {
	case Clone, EmptyWitness, ProtectWitness:
		g.add(mistake, 0)
		g.add(Write, 0)
	case Fill:
		g.add(Grow, 0)
		g.add(Fill, g.one(g.production()))
		g.add(Write, 0)
	case Recover, Force, Restore, RestorePlain:
		g.disaster(mistake)
	default:
		g.outage(mistake)
	}
}

// rollingRestart is the planned work of package drills, for a program that lacks kvorum's commands.
func (g *generator) rollingRestart(newDisks bool) {
	for _, m := range g.production().list() {
		g.add(Stop, only(m))
		if g.add(Write, 0); newDisks {
			g.add(Wipe, only(m))
		}
		g.start(only(m))
	}
}

// restoreImages backs up one machine after the other, loses all, and restores them. The machines
// start together, or the newest copy is first.
func (g *generator) restoreImages() {
	var newest Machines
	for _, m := range g.variation.Perm(g.Size) {
		newest = only(m)
		g.Steps = append(g.Steps, Step{Snapshot, newest}, Step{Action: Write})
	}
	g.add(Kill, g.production())
	g.add(Revert, g.production())
	if g.variation.IntN(2) == 0 {
		g.add(Start, newest)
	}
	g.start(g.production())
}

// outage stops machines, makes a mistake on some of them, and starts them again.
func (g *generator) outage(mistake Action) {
	if (mistake == Revert || mistake == RevertWitness) && (!g.done[Snapshot] || g.chance(30)) {
		g.add(Snapshot, 0)
		g.add(Write, 0)
	}
	if mistake == Swap {
		a := g.one(g.production())
		both := a | g.one(g.production()&^a)
		g.stop(both | g.some(g.production()))
		g.add(Swap, both)
	} else if (mistake == Unmount || mistake == Preload) && g.chance(60) {
		for range pick(g, 0, 4) { // the old installation may have the longer log
			g.add(Write, 0)
		}
		g.stop(g.production()) // a power cut, or a reinstallation
	} else {
		g.stop(g.some(g.production()))
	}
	switch mistake {
	case Revert, CopyWitness:
		g.add(mistake, pick(g, g.one(g.down), g.some(g.down)))
	case Wipe:
		g.add(Wipe, g.some(g.down))
	case Preload:
		g.add(Preload, pick(g, g.down, g.down, g.some(g.down)))
	case Unmount:
		targets := pick(g, g.down, g.down, g.some(g.down))
		g.add(Unmount, targets)
		g.aside |= targets
	case RevertWitness:
		g.add(RevertWitness, 0)
	}
	if mistake == Start || g.chance(25) {
		g.start(g.one(g.down))
	}
	if g.down != 0 && g.chance(90) {
		g.start(g.down)
	}
}

// mountLate brings back disks that were set aside, all at once or one machine at a time.
func (g *generator) mountLate() {
	for more := true; more && g.aside != 0; more = g.chance(70) {
		targets := pick(g, g.one(g.aside), g.one(g.aside), g.some(g.aside))
		g.stop(targets)
		g.add(Mount, targets)
		g.aside &^= targets
		g.start(targets)
	}
}

// disaster makes a new cluster on one or two machines. The others join it, or return unchanged.
func (g *generator) disaster(remedy Action) {
	restores := remedy == Restore || remedy == RestorePlain
	if restores {
		g.add(Backup, 0)
		g.add(Write, 0)
	}
	g.stop(pick(g, g.production(), g.production(), g.some(g.production())))
	sites := g.down
	for range min(pick(g, 1, 1, 2, 2, 2), sites.count()) {
		site := g.one(sites)
		sites &^= site
		g.add(remedy, site)
		if remedy == RestorePlain && g.chance(70) {
			g.add(Force, site)
		}
	}
	if done := g.down &^ sites; remedy == Recover && done.count() > 1 {
		g.add(Recover, done) // one of them may have been rejected at first
	}
	g.start(g.down &^ sites)
	for _, m := range sites.list() {
		if g.chance(40) {
			g.start(only(m))
			continue
		}
		g.add(Join, only(m))
		g.add(Write, 0)
		g.down &^= only(m)
	}
}

// stop stops machines, sometimes one of them early, so that it misses writes.
func (g *generator) stop(machines Machines) {
	up := machines &^ g.down
	if up.count() > 1 && g.chance(50) {
		early := g.one(up)
		g.add(pick(g, Stop, Kill), early)
		g.add(Write, 0)
		up &^= early
	}
	if up != 0 {
		g.add(pick(g, Stop, Kill), up)
	}
	if g.down |= machines; g.down != g.production() && g.chance(60) {
		g.add(Write, 0)
	}
}

func (g *generator) start(machines Machines) {
	g.add(Start, machines)
	g.add(Write, 0)
	g.down &^= machines
}

func (g *generator) add(action Action, on Machines) {
	if g.done == nil {
		g.done = make(map[Action]bool)
	}
	g.done[action] = true
	if action == Kill && g.variation.IntN(4) == 0 {
		action = CutPower
	} else if action == Start && on != g.production() && g.variation.IntN(6) == 0 {
		action = StartApart
	}
	g.Steps = append(g.Steps, Step{action, on})
}

func (g *generator) one(of Machines) Machines { return only(pick(g, of.list()...)) }

// some returns one machine, all of them, or any other subset that is not empty.
func (g *generator) some(of Machines) Machines {
	return pick(g, g.one(of), of, of, g.one(of)|of&Machines(g.rand.Uint32()))
}

func (g *generator) chance(percent int) bool { return g.rand.IntN(100) < percent }

func pick[T any](g *generator, from ...T) T { return from[g.rand.IntN(len(from))] }
