package operator

import (
	"fmt"
	"maps"
	"slices"
)

// Rule is a property that the oracle checks.
type Rule string

// Safety rules, which one observation can violate.
const (
	KeepsData     Rule = "readable data is replaced only by a history that contains it"
	KeepsLastCopy Rule = "the last copy of an acknowledged write is never destroyed"
	OneState      Rule = "members that replicate to each other have the same data"
	CopyIsApart   Rule = "a staging copy never replaces a running member"
	OneHistory    Rule = "no member mixes the writes of two histories"
	AppliesWrites Rule = "a member has the write that it has just acknowledged"
	RecoversOnce  Rule = "a recovery is rejected if the witness shows another one"
	WitnessVotes  Rule = "kvorum status does not succeed while the witness is pending"
)

// Safety rules that a slow machine can break, by delaying a signal or the start of a member.
const (
	StopsCleanly Rule = "a shutdown of both members leaves either able to continue"
	ElectsNewest Rule = "copies of one history continue with the newest, if its member runs"
)

// Liveness rules, which must hold eventually.
const (
	QuorumServes   Rule = "an intact quorum accepts writes and serves all of its own"
	StatusFails    Rule = "kvorum status fails if a write is not served or a failure would be fatal"
	StatusSucceeds Rule = "an intact cluster becomes healthy"
	ClusterGrows   Rule = "an empty member can join a healthy cluster"
	BacksUp        Rule = "an intact quorum saves a snapshot"
	SafeToStop     Rule = "a stop that kvorum status --can-stop allows costs no quorum and no write"
	Repairs        Rule = "the documented repair yields a healthy cluster with the chosen copy"
)

// Violation is the error for a broken rule.
type Violation struct {
	Rule   Rule
	Detail string
}

func (v *Violation) Error() string { return fmt.Sprintf("violated %q: %s", v.Rule, v.Detail) }

func violation(rule Rule, format string, args ...any) error {
	return &Violation{rule, fmt.Sprintf(format, args...)}
}

// WriteID numbers the writes of a sequence from 1, in the order in which they are sent.
type WriteID int

// Disk is a data volume, which is mounted on a machine or set aside.
type Disk struct {
	// holds has the acknowledged writes that a member has returned from this disk. The value is the
	// last write that had been sent when the member first returned the key.
	holds map[WriteID]WriteID
	// machine is where the disk received its first write.
	machine int
	// fenced is set if the disk's witness records a recovery from another disk.
	fenced bool
	// imageOf is the number of the healthy group of which the disk is an image, or 0. It is reset
	// when a quorum runs with the disk, which can begin another history.
	imageOf int
}

// committed reports whether the disk records w as committed, because its member appended a later
// write after it had applied w.
func (d *Disk) committed(w WriteID) bool {
	seen, held := d.holds[w]
	for later := range d.holds {
		if held && later > seen {
			return true
		}
	}
	return false
}

func (d *Disk) committedWrites() []WriteID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.holds)), func(w WriteID) bool {
		return !d.committed(w)
	})
}

// Oracle tracks which disks hold each acknowledged write, and which members are intact. It learns
// both from the operator's actions and from the responses of members, never from their logs.
type Oracle struct {
	// Excused has the excuses that were needed so far.
	Excused map[Excuse]bool

	cfg      Config
	sent     WriteID
	acked    map[WriteID]int // the machine that acknowledged each write
	initial  []WriteID       // those that are part of a machine's initial data
	disks    []*Disk         // all that exist
	mounted  [2 * maxSize]*Disk
	up       Machines // started and not stopped by the operator; the process may have exited
	group    group
	restores [2 * maxSize]int // on each machine, all with one token
	// sharesDiffer is set once some machine mounts a copy of the witness's share.
	sharesDiffer, shareReadOnly bool
	shareTouched                bool // by any action
	partitioned                 bool

	// previous has, for each acknowledged write, the acknowledged one before it in its history.
	previous map[WriteID]WriteID
	groups   int // the number of groups so far
	// newest has the writes that every member must serve under ElectsNewest, until one stops.
	newest []WriteID
}

// NewOracle returns the oracle for a cluster with empty disks that has not started yet.
func NewOracle(cfg Config) *Oracle {
	o := &Oracle{
		cfg: cfg, Excused: make(map[Excuse]bool), acked: make(map[WriteID]int),
		previous: make(map[WriteID]WriteID),
	}
	for _, m := range cfg.production().list() {
		o.Mount(m, o.NewDisk(nil))
	}
	o.Adopt(cfg.production())
	return o
}

// NewDisk returns a copy of a disk, or an empty disk if original is nil.
func (o *Oracle) NewDisk(original *Disk) *Disk {
	d := &Disk{holds: make(map[WriteID]WriteID)}
	if original != nil {
		maps.Copy(d.holds, original.holds)
		d.machine, d.imageOf = original.machine, original.imageOf
	}
	o.disks = append(o.disks, d)
	return d
}

// Mount gives a stopped machine another disk. Its previous disk is set aside.
func (o *Oracle) Mount(machine int, d *Disk) { o.mounted[machine] = d }

// Delete records that the operator has destroyed a disk.
func (o *Oracle) Delete(d *Disk) {
	o.disks = slices.DeleteFunc(o.disks, func(other *Disk) bool { return other == d })
}

// BestCopy returns the production disk with the most writes, and of those a mounted one. ok is
// false if no copy has survived.
func (o *Oracle) BestCopy() (best *Disk, ok bool) {
	most := 0
	for _, d := range slices.Concat(o.mounted[:o.cfg.Size], o.disks) {
		if len(d.holds) > most && !slices.Contains(o.mounted[o.cfg.Size:], d) {
			best, most = d, len(d.holds)
		}
	}
	if best == nil {
		o.Excused[LastCopyDeleted] = true
	}
	return best, best != nil
}

// Send returns the ID of the next write.
func (o *Oracle) Send() WriteID {
	o.sent++
	return o.sent
}

// Preload returns the ID of a write that one machine has from the start, and no client sends.
func (o *Oracle) Preload() WriteID {
	o.initial = append(o.initial, o.Send())
	return o.sent
}

// CheckReplicas compares the views of two machines that have both received the latest write.
func (o *Oracle) CheckReplicas(a, b View) error {
	for _, w := range slices.Concat(o.initial, slices.Sorted(maps.Keys(o.acked))) {
		if a.Serves && b.Serves && slices.Contains(a.Writes, w) != slices.Contains(b.Writes, w) {
			return violation(OneState, "%s serves %v, and %s serves %v", only(a.Machine), a.Writes,
				only(b.Machine), b.Writes)
		}
	}
	return nil
}

// Acknowledge records that a machine has acknowledged a write.
func (o *Oracle) Acknowledge(machine int, w WriteID) {
	o.acked[w] = machine
	if o.group.excuse == "" && o.group.intact.has(machine) && o.Quorum() != 0 {
		o.group.writes = append(o.group.writes, w)
	}
}

// CheckAcknowledged checks the first view after the acknowledgement of w.
func (o *Oracle) CheckAcknowledged(v View, w WriteID) error {
	if v.Machine == o.acked[w] && v.Serves && !slices.Contains(v.Writes, w) {
		return violation(AppliesWrites, "%s serves %v, without write %d", only(v.Machine),
			v.Writes, w)
	}
	return nil
}

// View is what one machine returned.
type View struct {
	Machine int
	Writes  []WriteID
	// Serves is set if the read was linearizable, and Members then has the machines whose addresses
	// are in the member list.
	Serves  bool
	Members Machines
}

// Observe checks a view against the safety rules. conflict is set if another running member has an
// acknowledged write that is missing from the view, in which case "kvorum status" must fail.
func (o *Oracle) Observe(v View) (conflict bool, err error) {
	disk, name := o.mounted[v.Machine], only(v.Machine)
	guarded := o.group.excuse == "" && o.group.intact.has(v.Machine)
	if copies := v.Members & o.cfg.staging(); guarded && copies != 0 {
		return false, violation(CopyIsApart, "%s lists the staging machines %s", name, copies)
	}
	if err := o.checkHistory(v); err != nil {
		return false, err
	}
	if len(disk.holds) == 0 {
		disk.machine = v.Machine
	}
	for _, w := range v.Writes {
		through, acked := o.acked[w]
		if acked && guarded && o.cfg.staging().has(through) {
			return false, violation(CopyIsApart, "%s has write %d, made in staging", name, w)
		}
		if _, known := disk.holds[w]; acked && !known {
			disk.holds[w] = o.sent
		}
	}
	if !v.Serves {
		return false, nil // a member that has just started may not have applied its log yet
	}
	for _, w := range slices.Sorted(maps.Keys(o.acked)) {
		if slices.Contains(v.Writes, w) {
			continue
		}
		if disk.committed(w) {
			return false, violation(KeepsData, "%s had write %d, and now serves only %v", name, w,
				v.Writes)
		}
		if o.Quorum().has(v.Machine) && slices.Contains(o.group.writes, w) {
			return false, violation(QuorumServes, "%s serves %v, without write %d", name,
				v.Writes, w)
		}
		if excuse := o.excuseMissing(w, v.Members); excuse != "" {
			o.Excused[excuse] = true
		} else {
			conflict = true
		}
	}
	maps.DeleteFunc(disk.holds, func(w, _ WriteID) bool { return !slices.Contains(v.Writes, w) })
	return conflict, nil
}

// excuseMissing returns why a cluster may serve without a write and still report no problem, or "".
func (o *Oracle) excuseMissing(w WriteID, members Machines) Excuse {
	var running, committed Machines
	for _, m := range o.up.list() {
		if _, held := o.mounted[m].holds[w]; held {
			running |= only(m)
		}
		if o.mounted[m].committed(w) {
			committed |= only(m)
		}
	}
	switch {
	case committed&members != 0:
		return ""
	case running&members != 0:
		return CommitNotRecorded
	case running != 0:
		return NotAMember
	case slices.ContainsFunc(o.disks, func(d *Disk) bool { return d.holds[w] != 0 }):
		return NoCopyRunning
	}
	return LastCopyDeleted
}

// CheckCopies checks that every write that the operator has left on some disk is still in the files
// of some disk. That includes files that the product has set aside.
func (o *Oracle) CheckCopies(inFiles func(*Disk, WriteID) bool) error {
	for _, w := range slices.Sorted(maps.Keys(o.acked)) {
		if slices.ContainsFunc(o.disks, func(d *Disk) bool { return d.committed(w) }) &&
			!slices.ContainsFunc(o.disks, func(d *Disk) bool { return inFiles(d, w) }) {
			return violation(KeepsLastCopy, "write %d is in no file of any disk", w)
		}
	}
	return nil
}
