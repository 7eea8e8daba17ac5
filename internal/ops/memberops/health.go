package memberops

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os/user"
	"path"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// settleTimeout limits how long Check repeats while the result is health.Settling. It outlasts
	// a member's self-test. settleInterval is the delay between attempts.
	settleTimeout  = 3500 * time.Millisecond
	settleInterval = 100 * time.Millisecond
	// preflightTimeout outlasts the time for which a member waits for its startup checks.
	preflightTimeout = 30 * time.Second
)

// Checker gathers the facts of a cluster from outside.
type Checker struct {
	Open      Open
	Endpoints []string
	// Timeout limits each round of requests.
	Timeout time.Duration
	// Probe is clientflags.HTTP.Probe, and Flags the result of clientflags.Flags.Given.
	Probe func(ctx context.Context, endpoint string) (health.Observation, []string)
	Flags []string
	// InitDir is the directory from "kvorum init" on this machine, or "".
	InitDir string
	// Bundle requests Assessment.Bundle. Preflight makes every member run its startup checks, and
	// test its access to the backup.
	Bundle, Preflight bool
	// Stop is the name or ID of a member that is about to stop, or "". That member runs its startup
	// checks, and all members test the witness.
	Stop string
}

// Assessment is the health of a cluster.
type Assessment struct {
	// Rows is sorted by name, and parallel to Facts.Root.Members.
	Rows     []Status
	Facts    health.Facts
	Findings health.Findings
	// Bundle has the diagnostics of the members, by ID. BundleErr is why some are missing.
	Bundle    map[string]json.RawMessage
	BundleErr error
	// Preflighted is set if the member in Checker.Stop has run its startup checks.
	Preflighted bool
}

// Check queries the endpoints and all members of their cluster. It fails if no member responds.
func (c Checker) Check(ctx context.Context) (*Assessment, error) {
	giveUp := time.Now().Add(min(settleTimeout, c.Timeout*3/4))
	r, err := c.checkOnce(ctx)
	for err == nil && health.Settling(r.Facts, r.Findings) && time.Now().Before(giveUp) &&
		wait.For(ctx, settleInterval) {
		if next, nextErr := c.checkOnce(ctx); ctx.Err() == nil {
			r, err = next, nextErr
		}
	}
	return r, err
}

func (c Checker) checkOnce(ctx context.Context) (*Assessment, error) {
	s, given := c.startSurvey(ctx)
	defer s.close()
	r, used := new(Assessment), make(map[*visit]bool)
	entry := firstMember(given)
	if entry != nil {
		if IsDenied(entry.err) {
			return nil, entry.err
		}
		s.addCluster(r, entry, given, used)
	} else if !slices.ContainsFunc(given, func(v *visit) bool { return v.probed.Code != "" }) {
		return nil, failure(given)
	}
	for _, v := range given {
		if !used[v] {
			used[v] = true
			r.addEndpoint(v, entry)
		}
	}
	if caller, err := user.Current(); err == nil { // the service's user always has a name
		r.Facts.SetCaller(caller.Username)
	}
	r.Findings = health.Assess(r.Facts).Findings
	r.Findings.AddClientFlags(c.Flags)
	r.Findings.AddRenewal(c.InitDir)
	r.fillRows()
	return r, nil
}

// firstMember returns the visit whose member list is used, or nil. It belongs to the cluster of the
// first endpoint that has responded, and has a current list if possible.
func firstMember(given []*visit) (first *visit) {
	for _, v := range given {
		if len(v.members) > 0 && (first == nil || first.err != nil && v.err == nil ||
			v.cluster == first.cluster && v.facts.Confirmed && !first.facts.Confirmed) {
			first = v
		}
	}
	return first
}

// failure returns the error that one client of all endpoints would return.
func failure(given []*visit) error {
	all := new(client.UnreachableError)
	for _, v := range given {
		var one *client.UnreachableError
		if !errors.As(v.err, &one) {
			return cmp.Or(v.err, usage.Unavailable(
				fmt.Errorf("%s has not received its member list yet", v.address)))
		}
		all.Causes = append(all.Causes, one.Causes...)
	}
	return all
}

// addCluster adds the members that entry lists, and marks the visits that they account for.
func (s *survey) addCluster(r *Assessment, entry *visit, given []*visit, used map[*visit]bool) {
	members, cluster := entry.members, entry.cluster
	Sort(members)
	visits := make([]*visit, len(members))
	var reached []*visit
	for i, m := range members {
		found := slices.IndexFunc(given, func(v *visit) bool { return v.reached(cluster, m) })
		if found >= 0 {
			visits[i] = given[found]
		} else if len(m.ClientURLs) > 0 {
			visits[i] = s.advertised(m)
		} else if visits[i] = waitingOnHostOf(m, members, given); visits[i] == nil {
			continue
		}
		v := visits[i]
		if <-v.done; v.reached(cluster, m) {
			reached, used[v] = append(reached, v), true
		} else if v.err != nil {
			used[v] = true
		}
	}
	// Behind port mappings, no member is reachable at the address that it advertises.
	mapped := len(reached) < len(members) && !slices.ContainsFunc(members, func(m *pb.Member) bool {
		v := s.advertised(m)
		<-v.done
		return v.reached(cluster, m)
	})
	relayed := s.relay(reached)
	r.Facts = relayed
	r.Facts.Root.Members = nil
	for i, m := range members {
		r.addMember(m, visits[i], cluster, relayed.Root.Member(ID(m.ID)), mapped)
	}
	s.addDetails(r, reached)
	for i := range r.Facts.Root.Members {
		// The checks read the Raft logs, so they run only if nothing else prevents the stop.
		m := &r.Facts.Root.Members[i]
		if s.Preflight && m.Running || m.Is(s.Stop) && health.CanStop(r.Facts, *m) == nil {
			r.Preflighted = s.runCheck(m, reached, health.RequestPreflight, health.RestartFails)
		}
		if s.Preflight && m.Running && m.Archive != nil {
			s.runCheck(m, reached, health.RequestBackupCheck, health.BackupFailing)
		}
	}
}

// waitingOnHostOf finds the endpoint of a member that has published no client URL yet, or returns
// nil. The member must be the only one on its host.
func waitingOnHostOf(m *pb.Member, members []*pb.Member, given []*visit) *visit {
	for _, v := range given {
		host, _, _ := net.SplitHostPort(path.Base(v.address))
		onHost := slices.DeleteFunc(slices.Clone(members), func(other *pb.Member) bool {
			return !strings.Contains(cmp.Or(other.PeerURLs...), "//"+net.JoinHostPort(host, ""))
		})
		if v.probed.Code == health.Waiting && len(onHost) == 1 && onHost[0] == m {
			return v
		}
	}
	return nil
}

// runCheck makes a member run a check, and adds the failures to its facts. If the request fails,
// that is reported with the given code. It returns false if the member's release lacks the check.
func (s *survey) runCheck(
	m *health.Member, reached []*visit, check health.Request, code health.Code,
) bool {
	ctx, cancel := context.WithTimeout(s.ctx, preflightTimeout)
	defer cancel()
	// Behind port mappings, another member relays the request.
	own := slices.IndexFunc(reached, func(v *visit) bool { return v.facts.ID == m.ID })
	resp, err := reached[max(own, 0)].request(ctx, check+health.Request(m.ID))
	if err != nil {
		m.Observe(health.Observation{Code: code, Detail: err.Error()})
		return true
	}
	result := health.Attached(resp).Member
	if result != nil {
		m.Observe(result.Observed...)
		m.ConfigMissing = m.ConfigMissing || result.ConfigMissing
	}
	return result != nil
}

// addMember adds a member from its visit or, failing that, as its peers see it. Both may be nil.
func (r *Assessment) addMember(
	m *pb.Member, v *visit, cluster uint64, relayed *health.Member, mapped bool,
) {
	row, isRelayed := newRow(m), relayed != nil && relayed.Running
	var facts health.Member
	switch {
	case v != nil && v.reached(cluster, m):
		facts = v.facts
		row.fill(v.status, m)
	case v != nil && v.probed.Code != "" &&
		(v.probed.Code != health.DatabaseUnreadable || !isRelayed):
		facts = row.fillProbed(m.Name, v.probed)
	case isRelayed:
		facts = *relayed
		switch {
		case v == nil: // it publishes its client URLs once it has caught up
			facts.Starting = true
		// Machines with one address, as under "kvorum up", share the port of a logical cluster.
		case mapped, v.facts.Logical && v.cluster == cluster:
			row.fillRelayed(facts)
		default:
			facts.Observe(health.Observation{Code: health.BadEndpoint, Detail: v.mismatch(m)})
		}
	case v == nil:
		facts = health.Absent(m.Name, health.NotStarted, "")
	default:
		facts.Observe(v.unreached(v.mismatch(m)))
	}
	facts.ID, facts.Name = row.ID, cmp.Or(m.Name, facts.Name, memberspb.AddedName(m))
	facts.Learner = memberspb.Learns(m) || row.Role == "learner"
	facts.Joining = memberspb.Learns(m) && !m.IsLearner
	r.Rows, r.Facts.Root.Members = append(r.Rows, row), append(r.Facts.Root.Members, facts)
}

// unreached returns the observation of a visit that did not reach its member.
func (v *visit) unreached(detail string) health.Observation {
	causes := []error{v.err}
	if unreachable, ok := errors.AsType[*client.UnreachableError](v.err); ok {
		for _, c := range unreachable.Causes {
			causes = append(causes, c.Err)
		}
	}
	return health.Unreached(detail, causes...)
}

// mismatch returns why the visit did not reach m.
func (v *visit) mismatch(m *pb.Member) string {
	err := cmp.Or(v.err, checkIdentity(v.status, m),
		errors.New("a member of another cluster responds at this endpoint"))
	return textutil.OneLine(err.Error())
}

// addEndpoint accounts for a given endpoint from which no member's row was taken.
func (r *Assessment) addEndpoint(v, entry *visit) {
	root := &r.Facts.Root
	observe := func(code health.Code, detail string) {
		root.Observed = append(root.Observed, health.Observation{Code: code, Detail: detail})
	}
	switch known := root.Member(v.facts.ID); {
	case v.probed.Code == health.Waiting && r.listsWaiting(v.probed.Detail),
		v.probed.Code == health.DatabaseUnreadable && entry != nil:
		// The endpoint is another address of that member.
	case v.probed.Code != "", entry == nil:
		row := Status{Endpoint: v.address, Role: "unknown", Errors: []string{}}
		unreached := v.unreached(textutil.OneLine(failure([]*visit{v}).Error()))
		facts := row.fillProbed(v.address, cmp.Or(v.probed, unreached))
		facts.Learner = true // it may belong to no cluster, or already have a row
		r.Rows, root.Members = append(r.Rows, row), append(root.Members, facts)
		if entry == nil && v.probed.Code == health.NoLeader {
			observe(health.QuorumLost, "no endpoint has a leader, so users cannot sign in")
		}
	case v.err != nil && slices.ContainsFunc(r.Rows, func(row Status) bool {
		return row.Role == "unknown" && strings.Contains(row.Endpoint+",", "//"+v.address+",")
	}): // it lacks only the scheme of a member that is reported already
	case v.err != nil || len(v.members) == 0:
		observe(health.EndpointDown, v.address)
	case v.cluster != entry.cluster:
		suffix := fmt.Sprintf(" in cluster %x", v.cluster)
		for i, o := range root.Observed { // one finding for each cluster
			if list, ok := strings.CutSuffix(o.Detail, suffix); ok {
				root.Observed[i].Detail = list + ", " + v.address + suffix
				return
			}
		}
		observe(health.SeparateClusters, fmt.Sprintf("%s is in cluster %x, and %s%s",
			entry.address, entry.cluster, v.address, suffix))
	case known == nil || known.Disk != v.facts.Disk:
		observe(health.SeparateClusters, fmt.Sprintf("%s has the same cluster ID as %s, but is "+
			"not one of its members", v.address, entry.address))
		root.Observed[len(root.Observed)-1].Command = "kvorum conflict"
	}
}

// listsWaiting reports whether a member of the cluster is waiting to start for the given reason.
func (r *Assessment) listsWaiting(reason string) bool {
	return slices.ContainsFunc(r.Facts.Root.Members, func(m health.Member) bool {
		return m.ID != "" && slices.ContainsFunc(m.Observed,
			func(o health.Observation) bool { return o.Detail == reason })
	})
}

// relay returns the facts that the best informed member gathers over the peer network.
func (s *survey) relay(reached []*visit) (facts health.Facts) {
	// A member that has not caught up may not know all logical clusters.
	var from *visit
	for _, v := range reached {
		if v.facts.Version != "" && (from == nil || v.facts.Confirmed && !from.facts.Confirmed) {
			from = v
		}
	}
	if from == nil {
		return facts // etcd
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.Timeout)
	defer cancel()
	request := health.RequestFacts
	if s.Stop != "" {
		request = health.RequestStop
	}
	facts, err := from.gather(ctx, request)
	if err != nil {
		o := health.Observation{Code: health.Incomplete, Detail: textutil.OneLine(err.Error())}
		if IsDenied(err) {
			o.Severity = health.Warning
		}
		facts.Root.Observed = append(facts.Root.Observed, o)
	}
	return facts
}

// IsDenied reports whether a request without arguments failed for lack of valid credentials.
func IsDenied(err error) bool {
	code := status.Code(errhint.Status(err))
	return code == codes.PermissionDenied || code == codes.InvalidArgument ||
		code == codes.Unauthenticated
}

func (v *visit) gather(ctx context.Context, what health.Request) (facts health.Facts, err error) {
	resp, err := v.request(ctx, what)
	if err != nil {
		return facts, err
	}
	if all := health.Attached(resp).Facts; all != nil {
		return *all, nil
	}
	return facts, fmt.Errorf("release %s reports no facts: upgrade the cluster", v.facts.Version)
}

// addDetails adds what takes further requests to the members that were reached.
func (s *survey) addDetails(r *Assessment, reached []*visit) {
	ctx, cancel := context.WithTimeout(s.ctx, s.Timeout)
	defer cancel()
	r.Bundle = make(map[string]json.RawMessage)
	for _, v := range reached {
		row := &r.Rows[slices.IndexFunc(r.Rows, func(s Status) bool { return s.ID == v.facts.ID })]
		if row.Features != nil && row.Features.Level > 0 {
			row.FullQuotas = fullQuotas(ctx, v.conn)
		}
		if !s.Bundle || !v.extended() || r.Bundle[row.ID] != nil {
			continue
		}
		if resp, err := v.request(ctx, health.RequestBundle); err != nil {
			r.BundleErr = err
		} else {
			maps.Copy(r.Bundle, health.Attached(resp).Bundle)
		}
	}
}

// fillRows assigns each finding to the row of its machine, or else to the first row.
func (r *Assessment) fillRows() {
	members := r.Facts.Root.Members
	for _, f := range r.Findings {
		i := slices.IndexFunc(members, func(m health.Member) bool {
			if f.Cluster == "" && f.MemberID != "" {
				return m.ID == f.MemberID
			}
			return f.Member != "" && m.Name == f.Member
		})
		row := &r.Rows[max(i, 0)]
		row.Findings = append(row.Findings, f)
		if f.Cluster == "" && f.Severity != health.Warning {
			row.Errors = append(row.Errors, health.Findings{f}.Texts(health.RowErrors)...)
		}
	}
	for i, m := range members {
		r.Rows[i].Scrubbed = m.Scrubbed
	}
	FillLag(r.Rows)
}

// Own returns the findings that are not about logical clusters.
func (r *Assessment) Own() health.Findings {
	return r.Findings.Where(func(f health.Finding) bool { return f.Cluster == "" })
}
