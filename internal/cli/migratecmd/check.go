package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/kv/auth"
)

// CheckReport is the result of "kvorum migrate check".
type CheckReport struct {
	Result   migration.Verdict  `json:"result"`
	Findings migration.Findings `json:"checks"`
}

// Check reports what would block the migration of a cluster and of one of its members. If source is
// nil, the checks of that member are Unchecked, and noSource gives the reason. progress receives
// the name of each step.
func Check(
	ctx context.Context, c Cluster, source *Source, noSource error, progress func(string),
) *CheckReport {
	var facts migration.Facts
	// own has the checks that a starting member performs in other ways, or not at all.
	var own migration.Findings
	progress("querying the members")
	s, err := c.survey(ctx)
	if err != nil {
		err = fmt.Errorf("%w: check --endpoints, --cacert, --cert, --key and --user", err)
		facts.Members.Unknown = err
		facts.Alarms.Unknown = errors.New("the cluster did not respond")
		facts.Downgrading.Unknown = facts.Alarms.Unknown
	} else {
		defer s.close()
		for _, m := range s.members {
			facts.Members.Value = append(facts.Members.Value, migration.CheckedMember{
				Name: m.Name, Learner: m.Learner, Runs: m.Runs, Version: m.Version,
				Unhealthy: s.unhealthy(ctx, m),
			})
		}
		facts.Alarms, facts.Downgrading = s.alarms(), s.downgrade(ctx)
		s.checkAuth(ctx, &own)
	}
	progress("reading etcd's flags and files")
	member := observeMember(&facts, &own, s, source, noSource)
	isSelf := func(m migration.CheckedMember) bool { return m.Self }
	self := slices.IndexFunc(facts.Members.Value, isSelf)
	if self >= 0 { // otherwise, this may not be a member's machine
		progress("testing the network")
		peers, _ := member.PeerClient() // without valid TLS files, the probes test less
		own = append(own, checkNetwork(ctx, peers.Prober(), s.members, self)...)
	}
	f := facts.Check()
	data := slices.IndexFunc(f, func(f migration.Finding) bool { return f.Check == "data" })
	f = slices.Insert(f, data, own...)
	return &CheckReport{Result: f.Worst(), Findings: f}
}

// Print prints the report in human-readable form.
func (r *CheckReport) Print(out io.Writer) {
	r.Findings.Print(out)
	summary := "Nothing blocks the migration of this member."
	switch r.Result {
	case migration.Warning:
		summary += " Review the warnings first."
	case migration.Unchecked:
		summary = "The check is incomplete: no blocker was found, but some items are unchecked."
	case migration.Failed:
		summary = "The migration is blocked. Fix the failed items, and run the check again."
	}
	fmt.Fprintln(out, "\n"+summary)
}

// unhealthy returns the reason why a member cannot serve requests, or nil.
func (s *survey) unhealthy(ctx context.Context, m *Member) migration.Fact[error] {
	err := errors.New(m.Error)
	switch {
	case m.status == nil && isDenied(err):
		return migration.Fact[error]{Unknown: fmt.Errorf("%w: specify --user root", err)}
	case m.status == nil:
	case m.status.Leader == 0:
		err = errors.New("it has no leader")
	case m.Learner && m.Runs == memberspb.RunsEtcd:
		err = nil
	default:
		// Like "etcdctl endpoint health": permissions are checked after the quorum read.
		if _, err = s.revision(ctx, m); isDenied(err) {
			err = nil
		}
	}
	return migration.Fact[error]{Value: err}
}

// isDenied reports whether a request failed for lack of credentials or permissions.
func isDenied(err error) bool {
	return is(err, rpctypes.ErrPermissionDenied) || is(err, rpctypes.ErrUserEmpty)
}

// is reports whether err carries one of etcd's errors, which only their texts identify.
func is(err, etcdError error) bool {
	return err != nil && strings.Contains(err.Error(), etcdError.Error())
}

// alarms returns the active alarms. etcd lists those of the whole cluster, and nothing else but a
// missing leader, in the status of each member.
func (s *survey) alarms() (alarms migration.Fact[[]string]) {
	alarms.Unknown = errors.New("no member with a leader responded")
	for _, m := range s.members {
		if m.status.GetLeader() != 0 {
			alarms.Value, alarms.Unknown = append(alarms.Value, m.status.Errors...), nil
		}
	}
	return alarms
}

// downgrade reports whether a downgrade is in progress.
func (s *survey) downgrade(ctx context.Context) (active migration.Fact[bool]) {
	m := s.etcdVoter()
	if m == nil {
		if len(s.where(func(m *Member) bool { return m.Runs != memberspb.RunsKvorum })) > 0 {
			active.Unknown = errors.New("no voting etcd member responded")
		}
		return active
	}
	var err error
	if active.Value, err = s.downgrading(ctx, m); err != nil {
		active.Unknown = fmt.Errorf("member %s: %w", m.Name, err)
	}
	return active
}

func (s *survey) downgrading(ctx context.Context, m *Member) (bool, error) {
	if info := m.status.DowngradeInfo; info != nil {
		return info.Enabled, nil
	}
	// Before 3.6, only the validation of another downgrade reveals one. It changes nothing.
	minor := etcdapply.MinorOf(m.Version)
	conn, err := client.Dial(m.Endpoint, s.Config)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	_, err = pb.NewMaintenanceClient(conn).Downgrade(ctx, &pb.DowngradeRequest{
		Action: pb.DowngradeRequest_VALIDATE, Version: fmt.Sprintf("3.%d.0", minor-1),
	})
	if is(err, rpctypes.ErrDowngradeInProcess) {
		return true, nil
	}
	return false, err
}

// checkAuth adds a finding only if the cluster has authentication and an older etcd's rules.
func (s *survey) checkAuth(ctx context.Context, f *migration.Findings) {
	const check = "auth"
	m := s.etcdVoter()
	// etcd 3.4 has no AuthStatus.
	if m == nil || etcdapply.PredatesFollowing(m.Version) ||
		etcdapply.UnguardedIn(m.Version) == (auth.Unguarded{}) {
		return
	}
	conn, err := client.Dial(m.Endpoint, s.Config)
	if err != nil {
		f.Add(check, migration.Unchecked, "member %s: %v", m.Name, err)
		return
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	switch resp, err := pb.NewAuthClient(conn).AuthStatus(ctx, &pb.AuthStatusRequest{}); {
	case err != nil && !isDenied(err): // these releases require the root role
		f.Add(check, migration.Unchecked, "member %s: %v", m.Name, err)
	case err != nil || resp.Enabled:
		f.Add(check, migration.Warning, "etcd %s skips some permission checks, and so does "+
			"Kvorum until you set --strict-auth; for a single member or a stopped cluster, that "+
			"requires KVORUM_ETCD_VERSION=%[1]s", m.Version)
	}
}
