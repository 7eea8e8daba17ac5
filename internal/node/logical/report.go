package logical

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/util/retry"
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
}

// machineStatus is a machine's response to a statusQuery.
type machineStatus struct {
	Zone string `json:",omitempty"`
	Now  time.Time
	// Archives is set if the machine runs with --archive.
	Archives bool `json:",omitempty"`
	// ForbidsOpen is Config.ForbidOpen.
	ForbidsOpen bool `json:",omitempty"`
	// Leaving is set while a scale-down removes the machine. The receiver may set it too.
	Leaving bool `json:",omitempty"`
	// ReservedQuota is the machine's default quota if it has Config.ReserveQuotas, or else 0.
	ReservedQuota int64 `json:",omitempty"`
	// Capacity is nil unless it was requested from release 0.4.0 or later.
	Capacity *clusterspb.MachineCapacity `json:",omitempty"`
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
	// Facts is nil unless it was requested from a running member of release 0.4.0 or later.
	Facts *health.Member `json:",omitempty"`
	// Archive is zero unless a member runs, or a deletion has stopped it.
	Archive archiveProgress `json:",omitzero"`
	// Kept is set until the machine may erase the data of a deleted cluster.
	Kept bool `json:",omitempty"`
	// HasCopy is set if a member runs, or the machine has one's files; see Machine.hasCopy.
	HasCopy bool `json:",omitempty"`
	// A leader reports its members, and the index of that configuration.
	Members     []group.MemberID `json:",omitempty"`
	ConfigIndex uint64           `json:",omitempty"`
	// Reachable names the machines of the members to which a leader is connected.
	Reachable []string `json:",omitempty"`
	// Anonymous is set if the member has data, and authentication is disabled. HasRootPassword is
	// set if it is enabled with Entry.RootHash.
	Anonymous, HasRootPassword bool `json:",omitempty"`
	// Witnessed is set if the member could use the cluster's witness.
	Witnessed bool `json:",omitempty"`
}

// serveStatus is the Reporter of statusReport.
func (m *Machine) serveStatus(query []byte) (any, error) {
	var q statusQuery
	if err := json.Unmarshal(query, &q); err != nil {
		return nil, err
	}
	s := machineStatus{Zone: m.cfg.Zone, Now: time.Now(), Clusters: map[uint64]clusterStatus{}}
	s.Archives, s.ForbidsOpen = m.cfg.Root.Archive != nil, m.cfg.ForbidOpen
	s.Leaving, s.ReservedQuota = m.isLeaving(m.name), m.reservedQuota()
	if q.Capacity {
		s.Capacity = m.capacity()
	}
	if q.Port != 0 {
		if err := m.testPort(q.Port); err != nil {
			s.PortError = err.Error()
		}
	}
	if r := m.runner(q.Cluster); r != nil {
		s.Clusters[q.Cluster] = r.withHistory(r.status())
	} else if e := m.view.Load().entries[q.Cluster]; e != nil && e.Phase == purged {
		s.Clusters[q.Cluster] = clusterStatus{Version: e.Version}
	}
	if r := m.runner(q.Replaced); r != nil {
		s.Clusters[q.Replaced] = r.status()
	}
	if q.All {
		m.runners.Range(func(id, r any) bool {
			s.Clusters[id.(uint64)] = r.(*runner).status()
			return true
		})
		s.Problems = m.problems()
	}
	if q.Facts {
		m.addFacts(s.Clusters, q)
	}
	return s, nil
}

func (m *Machine) addFacts(clusters map[uint64]clusterStatus, q statusQuery) {
	var wait sync.WaitGroup
	for id, s := range clusters {
		in := m.instance(id)
		if in == nil {
			continue
		}
		s.Facts = new(health.Member)
		if clusters[id] = s; q.BeforeStop {
			wait.Go(func() { *s.Facts = in.server.Monitor.Inspector.TestBeforeStop(m.ctx) })
		} else if q.SelfTest {
			wait.Go(func() { *s.Facts = in.server.Monitor.Inspector.SelfTest(m.ctx) })
		} else {
			*s.Facts = in.server.Monitor.Inspector.Describe()
		}
	}
	wait.Wait()
}

// instance returns the machine's running member of a cluster, or nil.
func (m *Machine) instance(id uint64) *instance {
	if r := m.runner(id); r != nil {
		return r.current.Load()
	}
	return nil
}

// testPort checks that a client port can be opened. It retries briefly, because a machine with the
// same address tests the port at the same time.
func (m *Machine) testPort(number int) error {
	backoff := retry.Backoff{Min: 2 * time.Millisecond, Max: time.Second, Jitter: true}
	for try := 1; ; try++ {
		port, err := m.cfg.Listen(number, closeConnections)
		if err == nil {
			return port.Close()
		}
		if try == 8 || !m.sharesAddress(number) || !backoff.Wait(m.ctx) {
			return err
		}
	}
}

// maxProblems limits the problems that a machine reports about its files.
const maxProblems = 16

func (m *Machine) problems() (all []string) {
	m.catalog.problems.Range(func(_, err any) bool {
		all = append(all, command.Shorten(err.(error).Error()))
		return true
	})
	paths, err := m.files.unclaimed(m.view.Load())
	if err != nil {
		all = append(all, err.Error())
	}
	for _, path := range paths {
		all = append(all, fmt.Sprintf("%s belongs to no logical cluster: delete it if it is not "+
			"needed", path))
	}
	slices.Sort(all)
	return all[:min(len(all), maxProblems)]
}

func (r *runner) status() clusterStatus {
	p, e := r.progress.Load(), r.entry.Load()
	s := clusterStatus{Version: p.version, Kept: time.Now().Before(e.keepUntil)}
	if p.err != nil {
		_, s.Waiting = onlyError(p.err).(waiting)
		s.Problem = command.Shorten(p.err.Error())
	}
	in := r.current.Load()
	s.HasCopy = in != nil || e.isKept() && r.hasCopy(e.Entry)
	if final := r.final.Load(); final != nil {
		s.Archive = *final
	} else if in != nil {
		s.Archive = in.archiveProgress()
	}
	switch {
	case in != nil:
		table := r.memberTable(in)
		s.Member = in.describe(e.Entry, table)
		s.Anonymous = (s.Member.Ready || s.Member.Role == roleLeader) &&
			!in.AuthEnabled()
		s.HasRootPassword, s.Witnessed = in.hasRootPassword.Load(), in.server.Witness.Healthy()
		if s.Member.Role == roleLeader {
			s.ConfigIndex = uint64(table.ConfigIndex)
			for _, row := range table.Rows {
				if s.Members = append(s.Members, row.ID); in.reachable(row.ID) {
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

// onlyError unwraps a result of errors.Join that has a single element.
func onlyError(err error) error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok && len(joined.Unwrap()) == 1 {
		return joined.Unwrap()[0]
	}
	return err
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

// LocalMembers returns the status of this machine's members, by cluster name.
func (m *Machine) LocalMembers() map[string]*clusterspb.LogicalMember {
	all := make(map[string]*clusterspb.LogicalMember)
	m.runners.Range(func(_, value any) bool {
		r := value.(*runner)
		if e := r.entry.Load(); e.ownsPort() { // any other may share its name
			if s := r.status(); s.Member != nil {
				all[e.Name] = s.Member
			}
		}
		return true
	})
	return all
}

// disconnectedTimeout limits the query of a machine to which the root's member is not connected.
// Such a machine responds only if it has just started.
const disconnectedTimeout = 200 * time.Millisecond

// survey queries the named machines, or all of them if names is nil, and returns their responses
// sorted by name. It needs no quorum.
func (m *Machine) survey(ctx context.Context, q statusQuery, names []string) []*machineStatus {
	root := m.root.Load()
	var all []*machineStatus
	var wait sync.WaitGroup
	rows := root.Local.Members()
	for _, row := range rows {
		if !isMachine(rows, row) || names != nil && !slices.Contains(names, row.Name) {
			continue
		}
		s := &machineStatus{id: row.ID, name: row.Name, learner: row.IsLearner}
		_, s.outgoing = successor(rows, row)
		all = append(all, s)
		wait.Go(func() {
			ctx := ctx
			if row.ID != root.Local.ID() && !root.Local.Connected(row.ID) {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, disconnectedTimeout)
				defer cancel()
			}
			var data []byte
			if data, s.err = root.Reports.Report(ctx, row.ID, statusReport,
				encode(q)); s.err == nil {
				s.err = json.Unmarshal(data, s)
			}
			s.slow = s.err != nil && root.Local.Connected(row.ID)
			s.Leaving = s.Leaving || m.isLeaving(row.Name)
		})
	}
	wait.Wait()
	slices.SortFunc(all, func(a, b *machineStatus) int { return strings.Compare(a.name, b.name) })
	return all
}
