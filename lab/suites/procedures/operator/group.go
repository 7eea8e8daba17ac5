package operator

// group is the cluster that was healthy most recently. The liveness rules apply to it.
type group struct {
	members Machines
	disks   [2 * maxSize]*Disk // of the members, when the group was healthy
	// intact has the members that have run only on those disks, and with nothing done to them.
	intact Machines
	writes []WriteID
	// survivors has those of two members for which the witness must vote, because they were not
	// behind when they stopped, and the other member has not run without them since.
	survivors    Machines
	witnessEmpty bool
	// excuse, if set, is why the group need not serve any longer.
	excuse Excuse
}

// Adopt records that these running machines are all the voters of a healthy cluster.
func (o *Oracle) Adopt(members Machines) {
	if o.group.excuse == "" && o.group.members == members && o.group.intact == members {
		return
	}
	o.groups++
	o.group = group{members: members, intact: members, disks: o.mounted}
	for _, m := range members.list() {
		for w := range o.mounted[m].holds {
			o.group.writes = append(o.group.writes, w)
		}
	}
	if o.sharesDiffer {
		o.void(WitnessCopied)
	}
	if o.up&o.cfg.staging() != 0 {
		o.void(CopyLooksLikeMove) // an earlier outage may have let a copy in
	}
	o.setUp(o.up)
}

// Partition records that some machines cannot reach the others, until Heal. No machine is required
// to serve before the cluster is adopted again.
func (o *Oracle) Partition() {
	o.partitioned, o.newest = true, nil
	o.void(Partitioned)
}

// Heal records that all machines can reach each other again.
func (o *Oracle) Heal() { o.partitioned = false }

// Start records that machines start together.
func (o *Oracle) Start(machines Machines) {
	o.startImages(o.up | machines)
	for _, m := range machines.list() {
		o.mounted[m].fenced = false
		if o.mounted[m] != o.group.disks[m] {
			o.group.intact &^= only(m)
		}
	}
	if (o.up|machines)&^o.group.intact != 0 && o.Quorum() == 0 {
		o.void(NoIntactQuorum)
	}
	o.setUp(o.up | machines)
}

// Stop records that machines stop together. engaged is whether the witness was engaged at
// that moment, so that one member may be behind.
func (o *Oracle) Stop(machines Machines, engaged bool) {
	if g := &o.group; o.witnessed() && o.up&g.intact == g.members {
		if g.survivors = g.members; engaged {
			g.survivors = 0
		}
	}
	o.newest = nil
	o.setUp(o.up &^ machines)
}

// Grow records that a machine is about to join. The size of the quorum is unknown until the cluster
// is adopted again, and the new member may be needed for it.
func (o *Oracle) Grow() { o.group = group{excuse: NoIntactQuorum} }

// Damage records that members are no longer intact although they have the same disks.
func (o *Oracle) Damage(machines Machines) {
	o.group.intact &^= machines
	for _, m := range machines.list() {
		o.mounted[m].imageOf = 0
	}
	o.setUp(o.up)
}

func (o *Oracle) setUp(up Machines) {
	g := &o.group
	if o.up = up; up != 0 {
		g.survivors &= up
	}
	switch {
	case up&o.cfg.staging() != 0 && up&g.intact != g.members:
		o.void(CopyLooksLikeMove)
	case g.members.count() == 1 && o.restores[g.members.list()[0]] > 1 && up&^g.members != 0:
		o.void(TokenReused)
	case o.Quorum() != 0:
	case up&^g.intact != 0:
		o.void(NoIntactQuorum)
	case up != 0 && o.witnessed() && g.excuse == "":
		o.Excused[WitnessCannotVote] = true
	}
}

// Recover records that "kvorum recover" has succeeded on a stopped machine.
func (o *Oracle) Recover(machine int) error {
	g := &o.group
	if o.mounted[machine].fenced {
		return violation(RecoversOnce, "the recovery of %s succeeded", only(machine))
	}
	if o.witnessed() && o.witnessUsable() && g.excuse == "" && g.intact == g.members &&
		g.disks[machine] == o.mounted[machine] {
		for _, other := range (g.members &^ only(machine)).list() {
			g.disks[other].fenced = true
		}
	}
	o.Damage(only(machine))
	o.void(NoIntactQuorum)
	return nil
}

// Restore records that a backup was restored on a machine.
func (o *Oracle) Restore(machine int) { o.restores[machine]++ }

// ChangeWitness records an action on the witness's share.
func (o *Oracle) ChangeWitness(action Action) {
	for _, d := range o.disks {
		d.fenced = false
	}
	o.shareTouched = true
	switch action {
	case EmptyWitness:
		o.group.witnessEmpty = true
	case ProtectWitness:
		o.shareReadOnly = true
	case CopyWitness:
		o.sharesDiffer = true
		o.void(WitnessCopied)
	case RevertWitness:
		o.group.witnessEmpty = false
		o.void(WitnessCopied)
	}
	o.setUp(o.up)
}

// WitnessTouched reports whether the share has been changed since the witness was last replaced.
func (o *Oracle) WitnessTouched() bool { return o.shareTouched }

// ReplaceWitness records that both members have a new witness, in one writable share.
func (o *Oracle) ReplaceWitness() {
	o.shareTouched, o.sharesDiffer, o.shareReadOnly = false, false, false
	o.group.witnessEmpty = false
}

// Quorum returns the machines that must serve: the running, intact members if they are a quorum.
func (o *Oracle) Quorum() Machines {
	g := &o.group
	running := o.up & g.intact
	if g.excuse == "" && (2*running.count() > g.members.count() ||
		running&g.survivors != 0 && o.witnessUsable()) {
		return running
	}
	return 0
}

// Healthy returns the members if nothing is wrong, so that "kvorum status" must succeed.
func (o *Oracle) Healthy() Machines {
	if o.up == o.group.members && o.Quorum() == o.up && (!o.witnessed() || o.witnessUsable()) {
		return o.up
	}
	return 0
}

// WitnessUnusable reports whether the cluster would not survive the loss of a member, so that
// "kvorum status" must fail. recordsDiffer is whether the members see different witness records.
func (o *Oracle) WitnessUnusable(recordsDiffer bool) bool {
	return o.witnessed() && o.up&o.group.intact == o.group.members &&
		(!o.witnessUsable() || recordsDiffer)
}

func (o *Oracle) witnessed() bool { return o.cfg.hasWitness() && o.group.members.count() == 2 }

func (o *Oracle) witnessUsable() bool { return !o.group.witnessEmpty && !o.shareReadOnly }

func (o *Oracle) void(excuse Excuse) {
	if o.group.excuse == "" {
		o.group.excuse, o.Excused[excuse] = excuse, true
	}
}
