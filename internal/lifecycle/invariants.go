package lifecycle

import "fmt"

// brokenInvariant asserts the invariants of the package that protect data. It returns "" if the
// plan keeps all of them.
func (f Facts) brokenInvariant(p Plan) string {
	own, cluster := f.Disk.Holdings.History, f.Cluster.History
	contained := own != nil && cluster != nil && !f.Cluster.Foreign && cluster.Contains(*own)
	discards := p.Action == Replace || p.Action == Retire
	switch {
	case discards != (p.disposal != untouched):
		return "only a replacement or a retirement discards files"
	case p.disposal == erase && !(contained && f.Disk.State == Removed):
		return "only a removed member's files are erased, and only if its cluster has their data"
	case discards && !f.Cluster.Quorum && !f.Replacement.Granted:
		return "only a quorum permits discarding files"
	case (p.Action == Bootstrap || p.Action == Join) && f.Disk.State != Empty:
		return "a new member starts only in an empty directory"
	case p.Action == Bootstrap && !f.Cluster.Quorum && f.Founding.obstacle() != noObstacle:
		return "evidence of an earlier cluster prevents a bootstrap"
	}
	return ""
}

// refuseAsBug replaces a plan that breaks an invariant. The files stay as they are. A server exits,
// whereas the member of a logical cluster only reports the error.
func refuseAsBug(p Plan, invariant string) Plan {
	return refuse(fmt.Errorf("internal error in the startup plan %q (%s): expected that %s; "+
		"report this as a bug", p.Action, p.Reason, invariant))
}
