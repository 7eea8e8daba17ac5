package operator

import "slices"

// This file has the rules about histories: OneHistory and ElectsNewest.

// checkHistory checks both rules for a view.
func (o *Oracle) checkHistory(v View) error {
	// Writes are sent one at a time, so acknowledged ones are applied in the order of their IDs.
	// One with an unknown outcome can be applied later.
	var previous WriteID
	for _, w := range v.Writes {
		if _, acked := o.acked[w]; !acked {
			continue
		}
		if was, known := o.previous[w]; known && was != previous {
			return violation(OneHistory, "%s has write %d after %d, but it was made after %d",
				only(v.Machine), w, previous, was)
		}
		o.previous[w], previous = previous, w
	}
	for _, w := range o.newest {
		if v.Serves && !slices.Contains(v.Writes, w) {
			return violation(ElectsNewest, "%s serves %v, without write %d", only(v.Machine),
				v.Writes, w)
		}
	}
	return nil
}

// NewImage returns a copy of the disk that a machine has mounted.
func (o *Oracle) NewImage(machine int) *Disk {
	d := o.NewDisk(o.mounted[machine])
	if d.imageOf = 0; o.Healthy() == o.cfg.production() {
		d.imageOf = o.groups
	}
	return d
}

// startImages decides whether ElectsNewest applies, when the given machines are about to run. It
// does if their quorum is the first since all disks were reverted to images of one group, and the
// newest image is among them. A witness has rules of its own.
func (o *Oracle) startImages(up Machines) {
	if 2*(up&o.cfg.production()).count() <= o.cfg.Size {
		return
	}
	disks := o.mounted[:o.cfg.Size]
	newest, imageOf := 0, disks[0].imageOf
	applies := imageOf != 0 && !o.partitioned && !o.cfg.hasWitness() &&
		up&o.cfg.staging() == 0
	for m, d := range disks {
		applies = applies && d.imageOf == imageOf
		d.imageOf = 0
		if len(d.holds) > len(disks[newest].holds) {
			newest = m
		}
	}
	if applies && up.has(newest) {
		o.newest = disks[newest].committedWrites()
	}
}
