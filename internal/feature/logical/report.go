package logical

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

// statusReport is the kind of the root's report in which a machine describes itself.
const statusReport = "logical-status"

// Roles of clusterspb.LogicalMember. The others are those of package replica.
const (
	roleLeader  = "leader"
	roleLearner = "learner"
	roleJoining = "joining"
	roleStopped = "stopped"
)

// statusQuery selects the contents of a machineStatus.
type statusQuery struct {
	// All selects all clusters, and Cluster one. Replaced selects its Entry.Replaces too.
	All               bool   `json:",omitempty"`
	Cluster, Replaced uint64 `json:",omitempty"`
	// Facts requests clusterStatus.Facts. With SelfTest, the members test themselves first.
	// With BeforeStop, they also test their witnesses.
	Facts, SelfTest, BeforeStop bool `json:",omitempty"`
	// Port, if not 0, is tested for being free.
	Port int `json:",omitempty"`
	// Capacity requests machineStatus.Capacity.
	Capacity bool `json:",omitempty"`
	// Lineage requests clusterStatus.Lineage and Voters for Cluster. HasCopy then also covers the
	// files of an active cluster.
	Lineage bool `json:",omitempty"`
}

// machineStatus is a machine's response to a statusQuery.
type machineStatus struct {
	Zone string `json:",omitempty"`
	Now  time.Time
	// Archives is set if the machine runs with --archive.
	Archives bool `json:",omitempty"`
	// ForbidsOpen is set if the machine rejects open clusters; see Hosting.
	ForbidsOpen bool `json:",omitempty"`
	// Leaving is set while a scale-down removes the machine. The receiver may set it too.
	Leaving bool `json:",omitempty"`
	// Drains is the version of the machine's own drainList.
	Drains uint64 `json:",omitempty"`
	// ReservedQuota is the machine's default quota if it has Hosting.ReserveQuotas, or else 0.
	ReservedQuota int64 `json:",omitempty"`
	// Capacity is nil unless it was requested.
	Capacity *clusterspb.MachineCapacity `json:",omitempty"`
	// GrowthBytes, set with Capacity, estimates the memory that its members have yet to take.
	GrowthBytes int64 `json:",omitempty"`
	// PortError is why the machine cannot listen on the port of the query.
	PortError string                   `json:",omitempty"`
	Problems  []string                 `json:",omitempty"`
	Clusters  map[uint64]clusterStatus `json:",omitempty"`

	// The receiver sets these. Unless err is nil, the fields above are zero.
	id       group.MemberID
	name     string
	learner  bool
	outgoing bool // its successor has started
	slow     bool // err is set, although the root is connected to the machine
	cutOff   bool // err is set, and the root has found the machine running behind a faulty link
	err      error
}

// lacksArchive reports whether s runs without --archive although another machine has it. Only a
// cluster's leader writes its archive, so the backup would stop while s leads.
func (s *machineStatus) lacksArchive(machines []*machineStatus) bool {
	return s.err == nil && !s.Archives &&
		slices.ContainsFunc(machines, func(other *machineStatus) bool { return other.Archives })
}

// clusterStatus is a machine's part of a cluster.
type clusterStatus struct {
	// Version is that of the last entry on which the machine has acted.
	Version uint64
	// Problem is the error of the runner, and Waiting is set if that is expected during a change.
	Problem string `json:",omitempty"`
	Waiting bool   `json:",omitempty"`
	// Member is nil unless the machine has a member or should have one.
	Member *clusterspb.LogicalMember `json:",omitempty"`
	// Facts is nil unless it was requested from a running member.
	Facts *health.Member `json:",omitempty"`
	// Archive is zero unless a member runs, or a deletion has stopped it.
	Archive archiveProgress `json:",omitzero"`
	// Kept is set until the machine may erase the data of a deleted cluster.
	Kept bool `json:",omitempty"`
	// HasCopy is set if a member runs, or the machine has one's files; see runner.hasCopy.
	HasCopy bool `json:",omitempty"`
	// NoFiles is set if the machine has nothing of a deleted cluster, not even corrupt files.
	NoFiles bool `json:",omitempty"`
	// A leader reports its members, and the index of that configuration.
	Members     []group.MemberID `json:",omitempty"`
	ConfigIndex uint64           `json:",omitempty"`
	// Voters is reported by any running member for statusQuery.Lineage. For other queries, it is
	// reported by the leader of an active cluster, and by any running member of a cluster that is
	// being created, or is deleted and copying outside a joint configuration. It is nil only if it
	// is not reported; see votersOf.
	Voters []group.MemberID `json:",omitzero"`
	// Lineage is the member's lineage ID, if it was requested.
	Lineage string `json:",omitempty"`
	// Reachable names the machines of the members to which a leader is connected.
	Reachable []string `json:",omitempty"`
	// Anonymous is set if the member has data, and authentication is disabled. HasRootPassword is
	// set if it is enabled with Entry.RootHash.
	Anonymous, HasRootPassword bool `json:",omitempty"`
	// Witnessed is set if the member could use the cluster's witness.
	Witnessed bool `json:",omitempty"`
}

func (c clusterStatus) isFailing() bool { return c.Problem != "" && !c.Waiting }

// serveStatus is the Reporter of statusReport.
func (h *hosted) serveStatus(q statusQuery) any {
	s := machineStatus{Zone: h.cfg.Zone, Now: time.Now(), Clusters: map[uint64]clusterStatus{}}
	s.Archives, s.ForbidsOpen = h.cfg.Root.Archive != nil, h.forbidsOpenHere()
	s.Leaving, s.ReservedQuota = h.roster.isLeaving(h.name), h.reservedQuota()
	s.Drains = h.catalog.view().ownDrains
	if q.Capacity {
		s.Capacity, s.GrowthBytes = h.capacity()
	}
	if q.Port != 0 {
		if err := h.testPort(q.Port); err != nil {
			s.PortError = err.Error()
		}
	}
	if run := h.runners.runner(q.Cluster); run != nil {
		s.Clusters[q.Cluster] = run.details(q)
	} else if e := h.catalog.view().entries[q.Cluster]; e != nil && e.Phase == purged {
		s.Clusters[q.Cluster] = clusterStatus{Version: e.Version}
	}
	if run := h.runners.runner(q.Replaced); run != nil {
		s.Clusters[q.Replaced] = run.status()
	}
	if q.All {
		for id, run := range h.runners.all {
			s.Clusters[id] = run.status()
		}
		s.Problems = h.problems()
	}
	if q.Facts {
		h.addFacts(s.Clusters, q)
	}
	for key, problem := range h.catalog.contested.Range {
		if id := key.(uint64); !q.Lineage && (q.All || q.Cluster == id) {
			s.Clusters[id] = s.Clusters[id].withheld(problem.(string))
		}
	}
	return s
}

// withheld returns the status of a contested copy, which must not count toward a quorum.
func (c clusterStatus) withheld(problem string) clusterStatus {
	if c.Member != nil {
		c.Member = &clusterspb.LogicalMember{Machine: c.Member.Machine, Role: roleJoining}
		if problem != "" {
			c.Member.Role = roleStopped
		}
	}
	return clusterStatus{
		Version: c.Version, Kept: c.Kept, HasCopy: c.HasCopy, Member: c.Member, Problem: problem,
	}
}

func (h *hosted) addFacts(clusters map[uint64]clusterStatus, q statusQuery) {
	var wait sync.WaitGroup
	for id, s := range clusters {
		in := h.runners.instance(id)
		if in == nil {
			continue
		}
		s.Facts = new(health.Member)
		clusters[id] = s
		if q.BeforeStop {
			wait.Go(func() { *s.Facts = in.server.Monitor.Inspector.TestBeforeStop(h.ctx) })
		} else if q.SelfTest {
			wait.Go(func() { *s.Facts = in.server.Monitor.Inspector.SelfTest(h.ctx) })
		} else {
			*s.Facts = in.server.Monitor.Inspector.Describe()
		}
	}
	wait.Wait()
}

// maxProblems limits the problems that a machine reports about its files.
const maxProblems = 16

func (h *hosted) problems() (all []string) {
	h.catalog.problems.Range(func(_, err any) bool {
		all = append(all, command.Shorten(err.(error).Error()))
		return true
	})
	paths, err := h.files.unclaimed(h.catalog.view())
	if err != nil {
		all = append(all, err.Error())
	}
	for _, path := range paths {
		all = append(all, fmt.Sprintf(
			"%s belongs to no logical cluster: delete it if it is not needed", path))
	}
	slices.Sort(all)
	return all[:min(len(all), maxProblems)]
}

func (r *runner) status() clusterStatus {
	p, e := r.progress.Load(), r.entry.Load()
	s := clusterStatus{Version: p.version, Kept: time.Now().Before(e.keepUntil)}
	if p.err != nil {
		_, s.Waiting = p.err.(waiting)
		s.Problem = command.Shorten(p.err.Error())
	}
	in := r.current.Load()
	s.HasCopy = in != nil || e.isKept() && r.hasCopy(e.Entry)
	if e.Deleted() && !s.HasCopy && e.isHeldBy(r.name) {
		numbers, err := r.files.numbers(e.Entry)
		s.NoFiles = err == nil && len(numbers) == 0
	}
	if final := r.final.Load(); final != nil {
		s.Archive = *final
	} else if in != nil {
		s.Archive = in.archiveProgress()
	}
	switch {
	case in != nil:
		table := r.roster.memberTable(in)
		s.Member = in.describe(e.Entry, table)
		s.Anonymous = (s.Member.Ready || s.Member.Role == roleLeader) &&
			!in.AuthEnabled()
		s.HasRootPassword = in.hasRootPassword.Load()
		s.Witnessed = in.server.Cluster.Witness.Healthy()
		leads := s.Member.Role == roleLeader
		if e.Phase == creating || e.Active() && leads || e.isCopying() && !table.Config.IsJoint() {
			s.Voters = votersOf(table)
		}
		if leads {
			s.ConfigIndex = uint64(table.ConfigIndex)
			for _, row := range table.Rows {
				s.Members = append(s.Members, row.ID)
				if in.reachable(row.ID) {
					s.Reachable = append(s.Reachable, row.Name)
				}
			}
		}
	case !e.runs() || !slices.Contains(e.Machines, r.name):
		return s
	case p.err == nil || s.Waiting:
		s.Member = &clusterspb.LogicalMember{Role: roleJoining}
	default:
		s.Member = &clusterspb.LogicalMember{Role: roleStopped}
	}
	s.Member.Machine = r.name
	return s
}

// details is status with the history, which is too large for a report about all clusters.
func (r *runner) details(q statusQuery) clusterStatus {
	s := r.status()
	if in := r.current.Load(); in != nil && uint64(in.ID()) == s.Member.GetId() {
		if h := in.server.Monitor.LogPosition().History; h != nil {
			s.Member.History = h.Encode()
		}
		if table := in.MemberTable(); q.Lineage {
			s.Lineage, s.Voters = table.Lineage, votersOf(table)
		}
	} else if e := r.entry.Load(); e.Active() && q.Lineage {
		dir, err := r.files.memberDir(e.Entry)
		s.HasCopy = dir != "" || err != nil
	}
	return s
}

// votersOf returns the voters of a table. The result is not nil.
func votersOf(table store.MemberTable) []group.MemberID {
	voters := []group.MemberID{}
	for _, row := range table.Rows {
		if !row.IsLearner {
			voters = append(voters, row.ID)
		}
	}
	return voters
}

func (in *instance) describe(e *Entry, table store.MemberTable) *clusterspb.LogicalMember {
	status, state := in.Leadership(), in.server.State()
	out := &clusterspb.LogicalMember{
		Id: uint64(in.ID()), Role: status.Role.String(), HasLeader: status.Leader != 0,
		Term: uint64(status.Term), AppliedIndex: uint64(state.Position().Index),
		Revision: state.Revision(), SizeBytes: state.SizeBytes(),
		QuotaBytes: in.server.Space.Quota(),
		Ready:      in.ServedFor() > 0,
		Settled:    compare(table, e.Machines, in.reachable).settled(),
		Problems:   in.server.Monitor.Inspector.Describe().Problems(),
	}
	out.DataDir, _ = filepath.Abs(in.dir) // "" if the working directory no longer exists
	if self, found := table.Lookup(in.ID()); !found || self.IsLearner {
		out.Role = roleLearner
	}
	return out
}
