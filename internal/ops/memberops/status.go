package memberops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Open returns a client for a single member, given its client URLs.
type Open func(endpoints []string) (*client.Client, error)

// Status is one member's row in "kvorum status", and its JSON representation.
type Status struct {
	Endpoint string `json:"endpoint"`
	ID       string `json:"id"`
	Name     string `json:"name"`
	// Version is the etcd API version. Kvorum is the Kvorum version, or "" for an etcd member.
	Version     string   `json:"version,omitempty"`
	Kvorum      string   `json:"kvorum_version,omitempty"`
	Role        string   `json:"role"`
	Term        uint64   `json:"term"`
	Index       uint64   `json:"index"`
	Applied     uint64   `json:"applied"`
	Revision    int64    `json:"revision"`
	DBSizeBytes int64    `json:"db_size_bytes"`
	InUseBytes  int64    `json:"db_size_in_use_bytes"`
	Lag         uint64   `json:"lag"`
	Errors      []string `json:"errors"`
	// Features is nil if the member does not report a feature level.
	Features *memberspb.Features `json:"features,omitempty"`
	// Migration is nil unless the member has replaced etcd or joined an etcd cluster.
	Migration *memberspb.Migration `json:"migration,omitempty"`
	// Archive is nil if the member has no archive.
	Archive *memberspb.Archive `json:"archive,omitempty"`
	// Witness is nil if the member reports no witness.
	Witness *memberspb.Witness `json:"witness,omitempty"`
	// Scrubbed is when a scrub last verified all files of the member, or zero if that is unknown.
	Scrubbed time.Time `json:"last_scrub,omitzero"`
	// Audited is nil if the member does not report whether it writes an audit log.
	Audited *bool `json:"audit_log,omitempty"`
	// SnapshotTransfers lists the snapshots that the member is sending.
	SnapshotTransfers []memberspb.SnapshotTransfer `json:"snapshot_transfers,omitempty"`
	// FullQuotas lists the prefixes of the quotas that reject writes. Only Check sets it.
	FullQuotas []string `json:"full_quotas,omitempty"`
	// Findings covers all stores on the member's machine. The first row also has the findings that
	// belong to no machine. Only Check sets it.
	Findings health.Findings `json:"findings,omitempty"`

	// Leader is the ID of the leader, according to this member.
	Leader uint64 `json:"-"`

	history *memberspb.History // nil if the member reports none

	// Displaced is set by Statuses if another member responds at the endpoint.
	Displaced bool `json:"-"`
}

// Statuses queries all members concurrently. Unlike Checker.Check, it does not assess them.
func (o Open) Statuses(ctx context.Context, members []*pb.Member) []Status {
	rows := make([]Status, len(members))
	var wait sync.WaitGroup
	for i, m := range members {
		wait.Go(func() {
			rows[i] = newRow(m)
			if s, err := o.status(ctx, m); err != nil {
				rows[i].Errors = append(rows[i].Errors, textutil.OneLine(err.Error()))
				rows[i].Displaced = s != nil
			} else {
				rows[i].fill(s, m)
			}
		})
	}
	wait.Wait()
	return rows
}

func (o Open) status(ctx context.Context, m *pb.Member) (*pb.StatusResponse, error) {
	if len(m.ClientURLs) == 0 {
		return nil, usage.Unavailable(
			errors.New("not started yet, or still starting"))
	}
	conn, err := o(m.ClientURLs)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	s, err := conn.Status(ctx)
	if err != nil {
		return nil, err
	}
	return s, checkIdentity(s, m)
}

// newRow returns the row of a member that has not responded.
func newRow(m *pb.Member) Status {
	return Status{
		Endpoint: strings.Join(m.ClientURLs, ","), ID: ID(m.ID), Name: m.Name, Role: "unknown",
		Errors: []string{},
	}
}

// fill completes a row from the member's response.
func (row *Status) fill(s *pb.StatusResponse, m *pb.Member) {
	row.Version, row.Term, row.Index, row.Applied = s.Version, s.RaftTerm, s.RaftIndex,
		s.RaftAppliedIndex
	row.Kvorum, row.Revision = memberspb.VersionOf(s), s.Header.GetRevision()
	row.DBSizeBytes, row.InUseBytes = s.DbSize, s.DbSizeInUse
	row.Role, row.Leader = roleOf(s, m), s.Leader
	row.SnapshotTransfers = memberspb.SnapshotTransfersOf(s)
	if f, ok := memberspb.FeaturesOf(s); ok {
		row.Features = &f
	}
	if m, ok := memberspb.MigrationOf(s); ok {
		row.Migration = &m
	}
	if a, ok := memberspb.ArchiveOf(s); ok {
		row.Archive = &a
	}
	if w, ok := memberspb.WitnessOf(s); ok {
		row.Witness = &w
	}
	if audited, ok := memberspb.AuditedOf(s); ok {
		row.Audited = &audited
	}
	if h, ok := memberspb.HistoryOf(s); ok {
		row.history = &h
	}
	row.Errors = append(row.Errors, s.Errors...)
	if warning := memberspb.WarningOf(s); warning != "" {
		row.Errors = append(row.Errors, warning)
	}
}

// fillRelayed completes a row from the facts that a peer has relayed.
func (row *Status) fillRelayed(m health.Member) {
	n, own := m.Figures, m.Findings()
	row.Version, row.Kvorum, row.Features = n.APIVersion, m.Version, &n.Features
	row.Term, row.Index, row.Applied, row.Revision = n.Term, n.Index, n.Applied, n.Revision
	row.DBSizeBytes, row.InUseBytes = n.SizeBytes, n.SizeBytes
	row.Archive, row.Witness, row.Audited = m.Archive, m.Witness, m.Audited
	row.Role = role(m.Learner, m.Leads, m.HasLeader)
	row.Errors = append(row.Errors, own.Texts(health.StatusErrors)...)
	row.Errors = append(row.Errors, own.Texts(health.StatusWarning)...)
}

// fillProbed completes the row of a member that has sent no status, and returns its facts.
func (row *Status) fillProbed(name string, why health.Observation) health.Member {
	m := health.Member{Name: name}
	m.Observe(why)
	row.Errors = append(row.Errors, m.Findings().Texts(health.StatusErrors)...)
	return m
}

// checkIdentity returns an error if s is not the status of m. From this machine, the URL that m
// advertises may lead to another member, even one of another cluster.
func checkIdentity(s *pb.StatusResponse, m *pb.Member) error {
	if id := s.GetHeader().GetMemberId(); id != m.ID {
		return fmt.Errorf("member %s responds at this endpoint instead of member %s: check "+
			"--advertise-client-urls, and that each member has its own data directory", ID(id),
			ID(m.ID))
	}
	return nil
}

func roleOf(s *pb.StatusResponse, m *pb.Member) string {
	return role(s.IsLearner || memberspb.Learns(m), s.Leader == m.ID, s.Leader != 0)
}

func role(learner, leads, hasLeader bool) string {
	switch {
	case learner:
		return "learner"
	case leads:
		return "leader"
	case !hasLeader:
		return "no leader"
	}
	return "follower"
}

// FillLag sets each row's lag behind the highest applied index. It skips members that did not
// respond, and does not compare the indexes of conflicting histories.
func FillLag(rows []Status) {
	for i, row := range rows {
		for _, other := range rows {
			if row.Role != "unknown" && other.Applied > row.Applied &&
				!row.conflictsWith(other.ID) && !other.conflictsWith(row.ID) {
				rows[i].Lag = max(rows[i].Lag, other.Applied-row.Applied)
			}
		}
	}
}

// Leader is the output of "kvorum leader -o json". ID is "" if no leader is followed by a majority.
type Leader struct {
	ID         string   `json:"id"`
	Name       string   `json:"name"`
	ClientURLs []string `json:"client_urls"`
	Term       uint64   `json:"term"`
	FollowedBy int      `json:"followed_by"`
	Voters     int      `json:"voters"`
}

// Leader queries all members, and returns the leader that a majority of the voters follows, with
// the highest term that they report.
func (o Open) Leader(
	ctx context.Context, conn *client.Client,
) (Leader, []*pb.Member, error) {
	members, err := conn.MemberList(ctx, false)
	if err != nil {
		return Leader{}, nil, err
	}
	Sort(members.Members)
	follow := make(map[uint64]int) // number of followers, by leader ID
	term := make(map[uint64]uint64)
	found := Leader{ClientURLs: []string{}}
	rows := o.Statuses(ctx, members.Members)
	displaced := 0
	for i, row := range rows {
		if memberspb.Learns(members.Members[i]) {
			continue
		}
		found.Voters++
		if row.Displaced {
			displaced++
		}
		if row.Leader != 0 {
			follow[row.Leader]++
			term[row.Leader] = max(term[row.Leader], row.Term)
		}
	}
	// Members of a logical cluster on one machine share a port, so only one of them responds. A
	// linearizable read then shows that a majority follows its leader, because the leader confirms
	// that read with a quorum. The count is therefore a lower bound.
	if len(follow) == 1 && 2*displaced >= found.Voters {
		if _, err := conn.MemberList(ctx, true); err == nil {
			for id := range follow {
				follow[id] = max(follow[id], found.Voters/2+1)
			}
		}
	}
	for i, m := range members.Members {
		// A witness breaks a tie in favor of the leader that has engaged it.
		engaged := rows[i].Role == "leader" && rows[i].Witness != nil && rows[i].Witness.Engaged
		if n := follow[m.ID]; n > found.Voters/2 || engaged && 2*n == found.Voters {
			found.ID, found.Name, found.ClientURLs, found.Term, found.FollowedBy = ID(m.ID),
				m.Name, m.ClientURLs, term[m.ID], n
		}
	}
	return found, members.Members, nil
}

// Successor returns the target of a leadership transfer. That is the member named by args[0] or, if
// the anyone parameter is true, the reachable voter other than the leader with the highest applied
// index.
func (o Open) Successor(
	ctx context.Context, members []*pb.Member, leader Leader, args []string, anyone bool,
) (*pb.Member, error) {
	if !anyone {
		return voterNamed(members, args[0])
	}
	var best *pb.Member
	var applied uint64
	for i, row := range o.Statuses(ctx, members) {
		if m := members[i]; !memberspb.Learns(m) && ID(m.ID) != leader.ID &&
			row.Role != "unknown" && (best == nil || row.Applied > applied) {
			best, applied = m, row.Applied
		}
	}
	if best == nil {
		return nil, usage.Unavailable(
			progname.Errorf("leader transfer: no other voting member is reachable: run " +
				"\"kvorum status\" to check the members"))
	}
	return best, nil
}

// voterNamed finds a voting member by name or ID.
func voterNamed(members []*pb.Member, text string) (*pb.Member, error) {
	var found *pb.Member
	for _, m := range members {
		if ID(m.ID) == strings.ToLower(text) || m.Name == text {
			if found != nil {
				return nil,
					usage.Errorf("MEMBER %q matches more than one member: specify the ID shown "+
						"by \"kvorum member list\"", text)
			}
			found = m
		}
	}
	switch {
	case found == nil:
		return nil,
			usage.Errorf("MEMBER %q: no such member: run \"kvorum member list\" to list names "+
				"and IDs",
				text)
	case memberspb.Learns(found):
		return nil,
			usage.Errorf("MEMBER %q is a learner and cannot become leader: run \"kvorum member "+
				"list\" to find a voting member",
				text)
	}
	return found, nil
}

// Do sends a request to one member, after checking that its client URLs lead to that member.
func (o Open) Do(ctx context.Context, m *pb.Member, request func(*client.Client) error) error {
	if len(m.ClientURLs) == 0 {
		return progname.Errorf("member %s has not started yet: start it with \"kvorum serve\", or "+
			"check \"kvorum member list\"", ID(m.ID))
	}
	one, err := o(m.ClientURLs)
	if err != nil {
		return err
	}
	defer one.Close()
	s, err := one.Status(ctx)
	if err != nil {
		return err
	}
	if err := checkIdentity(s, m); err != nil {
		return err
	}
	return request(one)
}

// MoveLeader transfers leadership to the given member, and returns the previous leader's ID.
func (o Open) MoveLeader(
	ctx context.Context, conn *client.Client, to uint64,
) (uint64, error) {
	status, err := conn.Status(ctx)
	if err != nil {
		return 0, err
	}
	members, err := conn.MemberList(ctx, false)
	if err != nil {
		return 0, err
	}
	for _, m := range members.Members {
		if m.ID == status.Leader {
			return m.ID, o.Do(ctx, m, func(leader *client.Client) error {
				_, err := leader.MoveLeader(ctx, to)
				return err
			})
		}
	}
	return 0, usage.Unavailable(
		progname.Errorf("the cluster currently has no leader: check \"kvorum status\" and retry"))
}

// Sort sorts members by name, and then by ID.
func Sort(members []*pb.Member) {
	slices.SortFunc(members, func(a, b *pb.Member) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
}
