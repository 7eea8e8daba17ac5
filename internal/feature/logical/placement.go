package logical

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

const notResponding = "does not respond"

// planner places one cluster on machines. It does no I/O.
type planner struct {
	// zones has an element for each machine that responds.
	zones map[string]string
	// excluded has the reason for each machine that may receive no member.
	excluded map[string]string
	// tight is set for the machines on which the cluster fits, but has little room to grow.
	tight map[string]bool
	// members and leaders count the other live clusters that list a machine, and that list it
	// first.
	members, leaders map[string]int
	// allowsDown makes the machines that do not respond usable, as a last resort.
	allowsDown bool
}

// newPlanner returns the planner for e, whose database has the given size.
func newPlanner(v *view, machines []*machineStatus, e *Entry, sizeBytes int64) *planner {
	p := &planner{
		zones: map[string]string{}, excluded: map[string]string{}, tight: map[string]bool{},
		members: map[string]int{}, leaders: map[string]int{},
	}
	for i, s := range machines {
		if s.err == nil {
			p.zones[s.name], p.tight[s.name] = s.Zone, s.isTight(e)
		}
		why := shortage(s.Capacity, s.diskFor(e, sizeBytes))
		switch {
		case s.outgoing:
			why = "is being replaced"
		case i > 0 && machines[i-1].name == s.name:
			why = cmp.Or(p.excluded[s.name], "is the name of several members of the root")
		case slices.Contains(v.drained, s.name):
			why = "is drained"
		case s.Leaving:
			why = "is being removed by a scale-down"
		case s.err != nil:
			why = notResponding
		case s.lacksArchive(machines):
			why = "runs without the --archive of the other machines"
		}
		if why != "" {
			p.excluded[s.name] = why
		}
	}
	for _, other := range v.sorted {
		if other.competesWith(e) {
			p.leaders[other.Machines[0]]++
			for _, name := range other.Machines {
				p.members[name]++
			}
		}
	}
	return p
}

func (p *planner) usable(name string) bool {
	_, responds := p.zones[name]
	return responds && p.excluded[name] == "" || p.allowsDown && p.excluded[name] == notResponding
}

// inZone counts the machines that are known to be in the zone of the named one.
func (p *planner) inZone(machines []string, name string) (count int) {
	for _, other := range machines {
		if zone, responds := p.zones[other]; responds && zone == p.zones[name] {
			count++
		}
	}
	return count
}

// rank orders machines from the best to the worst for a cluster that has the given ones.
func (p *planner) rank(machines []string) func(a, b string) int {
	key := func(name string) []int {
		_, responds := p.zones[name]
		penalty := map[bool]int{true: 1}
		return []int{
			penalty[!responds], p.inZone(machines, name), penalty[!p.usable(name)],
			penalty[p.tight[name]], p.members[name],
		}
	}
	return func(a, b string) int {
		return cmp.Or(slices.Compare(key(a), key(b)), strings.Compare(a, b))
	}
}

// free returns the usable machines other than the given ones.
func (p *planner) free(machines []string) []string {
	all := slices.AppendSeq(slices.Collect(maps.Keys(p.zones)), maps.Keys(p.excluded))
	return slices.DeleteFunc(all, func(name string) bool {
		return !p.usable(name) || slices.Contains(machines, name)
	})
}

// choose adds machines to keep, or removes some, until there are count. It returns them with the
// preferred leader first.
func (p *planner) choose(keep []string, count int) ([]string, error) {
	chosen := slices.Clone(keep)
	for len(chosen) > count {
		chosen = without(chosen, slices.MaxFunc(chosen, p.rank(chosen)))
	}
	for len(chosen) < count {
		free := p.free(chosen)
		if len(free) == 0 {
			return nil, p.tooFew(count, len(chosen))
		}
		chosen = append(chosen, slices.MinFunc(free, p.rank(chosen)))
	}
	slices.SortStableFunc(chosen, func(a, b string) int { return p.leaders[a] - p.leaders[b] })
	return chosen, nil
}

// deferDown moves the machines of a new cluster that do not respond to Entry.Awaited.
func (p *planner) deferDown(e *Entry) error {
	for _, name := range e.Machines {
		if p.excluded[name] == notResponding {
			e.Awaited = append(e.Awaited, name)
		}
	}
	e.Machines = without(e.Machines, e.Awaited...)
	if len(e.Machines) == 0 {
		return rejected("machine %s %s: choose another one", e.Awaited[0], notResponding)
	}
	return nil
}

// spread returns the machines with one of them exchanged for a machine in a less crowded zone, or
// nil if that is impossible. A machine whose zone is unknown may be in any.
func (p *planner) spread(machines []string) []string {
	unknown := func(name string) bool { return p.zones[name] == "" }
	free := slices.DeleteFunc(p.free(machines), unknown)
	if len(free) == 0 || slices.ContainsFunc(machines, unknown) {
		return nil
	}
	from, to := slices.MaxFunc(machines, p.rank(machines)), slices.MinFunc(free, p.rank(machines))
	if p.inZone(machines, from)-p.inZone(machines, to) < 2 {
		return nil
	}
	return exchange(machines, from, to)
}

// exchange returns a copy of machines in which to has the position of from.
func exchange(machines []string, from, to string) []string {
	machines = slices.Clone(machines)
	if i := slices.Index(machines, from); i >= 0 {
		machines[i] = to
	}
	return machines
}

func (p *planner) tooFew(need, have int) error {
	var reasons []string
	for name, why := range p.excluded {
		reasons = append(reasons, "; "+name+" "+why)
	}
	slices.Sort(reasons)
	return rejected("too few machines: %d are required, but only %d can be used%s. Add machines "+
		"with \"kvorum serve --join URL --learner\", or use fewer replicas", need, have,
		strings.Join(reasons, ""))
}

// check validates machines that an operator has named. Those in current need not be usable.
func (p *planner) check(machines, current []string) error {
	if len(machines) == 0 || len(machines) > MaxReplicas {
		return invalid("specify 1 to %d machines", MaxReplicas)
	}
	for i, name := range machines {
		switch {
		case slices.Contains(machines[:i], name):
			return invalid("machine %s is listed twice", name)
		case p.usable(name) || slices.Contains(current, name):
		case p.excluded[name] != "":
			return rejected("machine %s %s: choose another one", name, p.excluded[name])
		default:
			return invalid("machine %.80q is not a member of the root: run \"kvorum cluster "+
				"machines\" to see the names", name)
		}
	}
	return nil
}

// uses reports whether a running cluster is placed on a machine.
func (e *Entry) uses(name string) bool { return e.runs() && slices.Contains(e.Machines, name) }
