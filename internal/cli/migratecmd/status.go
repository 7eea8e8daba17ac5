package migratecmd

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Phase is the progress of a cluster's migration.
type Phase string

// The phases, in order.
const (
	// NotStarted means that no member runs Kvorum.
	NotStarted Phase = "not-started"
	// Following means that the Kvorum members replicate with etcd's protocol.
	Following Phase = "following"
	// Cutover means that some members have cut over, and others have not.
	Cutover Phase = "cutover"
	// Complete means that all members run Kvorum and have cut over.
	Complete Phase = "complete"
	// Unknown means that the phase depends on members that did not respond.
	Unknown Phase = "unknown"
)

// StatusReport is the result of "kvorum migrate status".
type StatusReport struct {
	Result migration.Verdict `json:"result"`
	Phase  Phase             `json:"phase"`
	// Rollback is "possible", "impossible" or "unknown". It refers to restarting etcd on the
	// members' data directories without losing writes.
	Rollback string             `json:"rollback"`
	Next     string             `json:"next_step"`
	Members  []*Member          `json:"members"`
	Findings migration.Findings `json:"checks"`
}

// Status reports the phase of a migration. With compare, it also compares the data of each Kvorum
// member with etcd's, and describes each step to progress.
func Status(
	ctx context.Context, c Cluster, compare bool, progress func(string),
) (*StatusReport, error) {
	s, err := c.survey(ctx)
	if errhint.For(err) == errhint.NoCluster { // wrong for a cluster that is being migrated
		return nil, usage.Unavailable(
			fmt.Errorf("%v: a member may not serve clients until it has a leader: specify "+
				"the other members with --endpoints, and check this member's log", err))
	}
	if err != nil {
		return nil, err
	}
	defer s.close()
	r := &StatusReport{Members: s.members, Findings: migration.Findings{}}
	r.Phase, r.Rollback = s.phase()
	for _, m := range s.where(func(m *Member) bool { return m.status == nil }) {
		r.Findings.Add(m.Name, migration.Unchecked, "%s", m.Error)
	}
	for _, m := range s.members {
		for _, blocker := range m.blockers {
			r.Findings.Add(m.Name+" cutover", migration.Warning, "%s", blocker)
		}
	}
	allKvorum := len(s.where(func(m *Member) bool { return m.Runs != memberspb.RunsKvorum })) == 0
	for _, m := range s.members {
		if compare && m.Following && r.Phase != Cutover && !allKvorum {
			s.compare(ctx, &r.Findings, m, progress)
		}
	}
	r.Result = r.Findings.Worst()
	r.Next = s.nextStep(r.Phase, r.Result)
	return r, ctx.Err()
}

func (s *survey) phase() (phase Phase, rollback string) {
	count := func(is func(*Member) bool) int { return len(s.where(is)) }
	unknown := count(func(m *Member) bool { return m.Runs == memberspb.RunsUnknown })
	following := count(func(m *Member) bool { return m.Following })
	cutOver := count(func(m *Member) bool { return m.Runs == memberspb.RunsKvorum && !m.Following })
	etcd := s.etcdVoter()
	switch {
	case cutOver == len(s.members) && count(func(m *Member) bool { return m.cuttingOver }) == 0:
		return Complete, "impossible"
	case cutOver > 0:
		return Cutover, "impossible"
	case unknown > 0 && (etcd == nil || !etcd.Leader):
		return Unknown, "unknown"
	case following > 0:
		return Following, "possible"
	case unknown > 0:
		return Unknown, "possible"
	}
	return NotStarted, "possible"
}

func (s *survey) nextStep(phase Phase, comparison migration.Verdict) string {
	silent := s.where(func(m *Member) bool { return m.status == nil })
	etcd := s.where(func(m *Member) bool { return m.Runs == memberspb.RunsEtcd })
	held := s.where(func(m *Member) bool { return m.Following && m.held })
	switch {
	case comparison == migration.Failed:
		// A rollback would keep the difference, because checkpoints write it to etcd's database.
		return "Do not continue: the data differs. Remove each member that differs from the " +
			"cluster, add it back as etcd with an empty data directory, and report the difference."
	case len(silent) > 0 && phase == Cutover:
		return fmt.Sprintf("Start Kvorum on member %s, or repair it; "+
			"etcd cannot rejoin the cluster.", silent[0].Name)
	case len(silent) > 0:
		return fmt.Sprintf("Start or repair member %s before you continue, or remove it if it is "+
			"lost; the cutover requires all members.", silent[0].Name)
	case len(s.where(func(m *Member) bool { return len(m.blockers) > 0 })) > 0:
		return "Fix the problems that block the cutover, or roll back."
	case phase == Complete:
		return "None. To delete etcd's files, run \"kvorum forget-etcd DIRECTORY\" for each member."
	case phase == Cutover && len(etcd) > 0:
		return fmt.Sprintf("Replace etcd with Kvorum on member %s; etcd cannot rejoin the cluster.",
			etcd[0].Name)
	case phase == Cutover, len(etcd) == 0 && len(held) == 0:
		return "Wait for all members to cut over."
	case len(etcd) == 0:
		return fmt.Sprintf("Restart member %s without --hold-upgrade to allow the cutover.",
			held[0].Name)
	case comparison == migration.Unchecked:
		return "Repeat the comparison before you replace another member."
	case phase == NotStarted:
		return fmt.Sprintf("Run \"kvorum migrate check\" on each member's machine. Then replace "+
			"etcd with Kvorum on member %s, or add a Kvorum learner.", nextToReplace(etcd).Name)
	case len(etcd) == 1 && !etcd[0].Learner:
		return fmt.Sprintf("Take a backup, and replace etcd with Kvorum on member %s. Unless a "+
			"member has --hold-upgrade, that starts the cutover, which cannot be undone.",
			etcd[0].Name)
	}
	return fmt.Sprintf("Replace etcd with Kvorum on member %s.", nextToReplace(etcd).Name)
}

// nextToReplace selects learners first, because they cannot lead, and the leader last.
func nextToReplace(etcd []*Member) *Member {
	next := etcd[0]
	for _, m := range etcd {
		if next.Leader || m.Learner && !next.Learner {
			next = m
		}
	}
	return next
}

// Print prints the report in human-readable form.
func (r *StatusReport) Print(out io.Writer) {
	var t terminal.Table
	t.Add("MEMBER", "ID", "RUNS", "ROLE", "PROTOCOL", "APPLIED", "REVISION")
	for _, m := range r.Members {
		if m.status == nil {
			t.Add(m.Name, m.ID, m.Runs)
			continue
		}
		role, protocol := "follower", m.Runs
		if m.Leader {
			role = "leader"
		} else if m.Learner {
			role = "learner"
		}
		if m.Following {
			protocol = memberspb.RunsEtcd
		}
		t.Add(m.Name, m.ID, m.Runs+" "+m.Version, role, protocol,
			strconv.FormatUint(m.Applied, 10), strconv.FormatInt(m.Revision, 10))
	}
	t.Print(out)
	if len(r.Findings) > 0 {
		fmt.Fprintln(out)
		r.Findings.Print(out)
	}
	fmt.Fprintln(out)
	t = terminal.Table{}
	t.Add("Phase:", string(r.Phase))
	t.Add("Rollback:", r.Rollback+map[string]string{
		"possible":   ": stop a Kvorum member, and start etcd on its data directory",
		"impossible": " in place; to return to etcd with all writes, restore a snapshot",
		"unknown":    ": a member that did not respond may have cut over",
	}[r.Rollback])
	t.Add("Next step:", r.Next)
	t.Print(out)
}
