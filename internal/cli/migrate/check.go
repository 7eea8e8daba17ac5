package migrate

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
	"github.com/kvorum/kvorum/internal/cli/memberops"
	"github.com/kvorum/kvorum/internal/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// CheckReport is the result of "kvorum migrate check".
type CheckReport struct {
	Result   Result   `json:"result"`
	Findings Findings `json:"checks"`
}

// Check reports what would block the migration of a cluster and of one of its members. If source is
// nil, the checks of that member are Unchecked, and noSource gives the reason. progress receives
// the name of each step.
func Check(
	ctx context.Context, c Cluster, source *Source, noSource error, progress func(string),
) *CheckReport {
	var f Findings
	progress("querying the members")
	s, err := c.survey(ctx)
	if err != nil {
		for _, check := range []string{"health", "versions", "alarms", "downgrade"} {
			f.add(check, Unchecked, "%v", err)
			err = errors.New("the cluster did not respond: check --endpoints, --cacert, --cert, " +
				"--key and --user")
		}
	} else {
		defer s.close()
		s.checkHealth(ctx, &f)
		s.checkVersions(&f)
		s.checkAlarms(&f)
		s.checkDowngrade(ctx, &f)
		s.checkAuth(ctx, &f)
	}
	progress("reading etcd's flags and files")
	checkMember(&f, s, source, noSource)
	return &CheckReport{Result: f.Worst(), Findings: f}
}

// Print prints the report in human-readable form.
func (r *CheckReport) Print(out io.Writer) {
	r.Findings.print(out)
	fmt.Fprintln(out, "\n"+map[Result]string{
		OK:        "Nothing blocks the migration of this member.",
		Warning:   "Nothing blocks the migration of this member. Review the warnings first.",
		Unchecked: "The check is incomplete: no blocker was found, but some items are unchecked.",
		Failed:    "The migration is blocked. Fix the failed items, and run the check again.",
	}[r.Result])
}

func (s *survey) checkHealth(ctx context.Context, f *Findings) {
	const check = "health"
	before := len(*f)
	for _, m := range s.members {
		err := errors.New(m.Error)
		switch {
		case m.status == nil:
		case m.status.Leader == 0:
			err = errors.New("it has no leader")
		case m.Learner && m.Runs == runsEtcd:
			continue
		default:
			// Like "etcdctl endpoint health": permissions are checked after the quorum read.
			if _, err = s.revision(ctx, m); err == nil || isDenied(err) {
				continue
			}
		}
		if isDenied(err) {
			f.add(check, Unchecked, "member %s: %v: specify --user root", m.Name, err)
		} else {
			f.add(check, Failed, "member %s is unhealthy: %v: repair or remove it first, because "+
				"a rolling migration stops one more member", m.Name, err)
		}
	}
	switch voters := len(s.where(func(m *Member) bool { return !m.Learner })); {
	case len(*f) > before:
	case voters < 3:
		f.add(check, Warning, "healthy, but with %s the cluster is unavailable while a member "+
			"restarts; a single member cuts over at once, unless it has --hold-upgrade",
			textutil.Pluralize(voters, "voter"))
	default:
		f.add(check, OK, "%s respond and have a leader", textutil.Pluralize(len(s.members), "member"))
	}
}

// isDenied reports whether a request failed for lack of credentials or permissions.
func isDenied(err error) bool {
	return is(err, rpctypes.ErrPermissionDenied) || is(err, rpctypes.ErrUserEmpty)
}

// is reports whether err carries one of etcd's errors, which only their texts identify.
func is(err, etcdError error) bool {
	return err != nil && strings.Contains(err.Error(), etcdError.Error())
}

// parseVersion returns the minor and patch version of a release of etcd 3.
func parseVersion(version string) (minor, patch int, ok bool) {
	_, err := fmt.Sscanf(version, "3.%d.%d", &minor, &patch)
	return minor, patch, err == nil
}

func (s *survey) checkVersions(f *Findings) {
	const check = "versions"
	before := len(*f)
	var versions []string
	minors := make(map[int]bool)
	for _, m := range s.members {
		minor, _, _ := parseVersion(m.Version)
		switch err := etcdapply.CheckRelease(m.Version); {
		case m.Runs == runsUnknown:
			f.add(check, Unchecked, "member %s did not report its version", m.Name)
		case m.Runs == runsKvorum:
		case err != nil:
			f.add(check, Failed, "member %s runs %v", m.Name, err)
		default:
			versions, minors[minor] = append(versions, m.Version), true
		}
	}
	slices.Sort(versions)
	versions = slices.Compact(versions)
	list := strings.Join(versions, ", ")
	switch {
	case len(minors) > 1:
		f.add(check, Failed, "the members run etcd %s: finish that upgrade first", list)
	case len(versions) > 1:
		f.add(check, Warning, "the members run etcd %s, which may apply some requests "+
			"differently: upgrade them to one release first", list)
	case len(*f) > before:
	case len(versions) == 0:
		f.add(check, OK, "all members run Kvorum already")
	default:
		f.add(check, OK, "etcd %s", list)
	}
}

func (s *survey) checkAlarms(f *Findings) {
	const check = "alarms"
	// etcd lists the alarms of the whole cluster, and nothing else but a missing leader, in the
	// status of each member.
	var alarms []string
	responded := s.where(func(m *Member) bool { return m.status != nil && m.status.Leader != 0 })
	for _, m := range responded {
		alarms = append(alarms, m.status.Errors...)
	}
	slices.Sort(alarms)
	switch {
	case len(alarms) > 0:
		f.add(check, Failed, "%s: fix the cause, and run \"etcdctl alarm disarm\"",
			strings.Join(slices.Compact(alarms), "; "))
	case len(responded) == 0:
		f.add(check, Unchecked, "no member with a leader responded")
	default:
		f.add(check, OK, "none")
	}
}

func (s *survey) checkDowngrade(ctx context.Context, f *Findings) {
	const check = "downgrade"
	m := s.etcdVoter()
	if m == nil {
		if len(s.where(func(m *Member) bool { return m.Runs != runsKvorum })) == 0 {
			f.add(check, OK, "all members run Kvorum already")
		} else {
			f.add(check, Unchecked, "no voting etcd member responded")
		}
		return
	}
	switch active, err := s.downgrading(ctx, m); {
	case err != nil:
		f.add(check, Unchecked, "member %s: %v", m.Name, err)
	case active:
		f.add(check, Failed, "a downgrade is in progress: finish it, or run \"etcdctl downgrade "+
			"cancel\"")
	default:
		f.add(check, OK, "none in progress")
	}
}

func (s *survey) downgrading(ctx context.Context, m *Member) (bool, error) {
	if info := m.status.DowngradeInfo; info != nil {
		return info.Enabled, nil
	}
	// Before 3.6, only the validation of another downgrade reveals one. It changes nothing.
	minor, _, _ := parseVersion(m.Version)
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
func (s *survey) checkAuth(ctx context.Context, f *Findings) {
	const check = "auth"
	m := s.etcdVoter()
	// etcd 3.4 has no AuthStatus.
	if m == nil || etcdapply.PredatesFollowing(m.Version) ||
		!etcdapply.UnguardedIn(m.Version).Basic {
		return
	}
	conn, err := client.Dial(m.Endpoint, s.Config)
	if err != nil {
		f.add(check, Unchecked, "member %s: %v", m.Name, err)
		return
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	switch resp, err := pb.NewAuthClient(conn).AuthStatus(ctx, &pb.AuthStatusRequest{}); {
	case err != nil && !isDenied(err): // these releases require the root role
		f.add(check, Unchecked, "member %s: %v", m.Name, err)
	case err != nil || resp.Enabled:
		f.add(check, Warning, "etcd %s serves lease renewals and some other requests without "+
			"credentials, and so does Kvorum until you set --strict-auth; for a single member "+
			"or a stopped cluster, that requires KVORUM_ETCD_VERSION=%[1]s. Kvorum always checks "+
			"the permissions for nested transactions, and for the lease and prev_kv of a put in "+
			"a transaction", m.Version)
	}
}

// has reports whether the cluster has the given ID and member.
func (s *survey) has(cluster, member uint64) bool {
	return s.id == cluster &&
		len(s.where(func(m *Member) bool { return m.ID == memberops.ID(member) })) > 0
}
