package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// ViewTimeout limits the wait for the other members' responses.
	ViewTimeout = time.Second
	// maxViewBytes limits the size of a response.
	maxViewBytes = 64 << 10
)

// RoleUnknown is the role of a member that did not respond.
const RoleUnknown = "unknown"

// MemberView is the status that a member reports. IDs are hexadecimal and sizes are in bytes.
type MemberView struct {
	ID         string   `json:"id"`
	Name       string   `json:"name"`
	PeerURLs   []string `json:"peer_urls"`
	ClientURLs []string `json:"client_urls"`
	// DataDir is an absolute path, or "" if the member did not respond.
	DataDir string `json:"data_dir,omitempty"`
	// Role is leader, follower, candidate or learner. It is unknown if the member did not respond,
	// and Error then gives the reason.
	Role  string `json:"role"`
	Error string `json:"error,omitempty"`
	// Direct is set for a member that only a CrossCheck has reached.
	Direct bool `json:"direct,omitempty"`
	// Partial is set before the cutover from etcd, when only the role and the version of the other
	// members are known. Runs is then memberspb.RunsEtcd or memberspb.RunsKvorum.
	Partial bool   `json:"partial,omitempty"`
	Runs    string `json:"runs,omitempty"`
	// Learner is set for a non-voting member. It comes from the member table, so it is valid even
	// if the member did not respond.
	Learner bool `json:"learner"`
	// AutoPromote is set for a learner that becomes a voter once it has caught up. Replaces is the
	// member that is removed at the same time, or "".
	AutoPromote bool   `json:"auto_promote,omitempty"`
	Replaces    string `json:"replaces,omitempty"`

	// Version is the member's etcd API version. Kvorum is its release, if that is known.
	Version string `json:"version,omitempty"`
	Kvorum  string `json:"kvorum_version,omitempty"`
	// Features is zero if the member did not respond.
	Features memberspb.Features `json:"features,omitzero"`
	// LeaderPriority is the member's --leader-priority.
	LeaderPriority uint32 `json:"leader_priority,omitempty"`
	// Leader is the leader according to this member, or "" if it knows none.
	Leader    string `json:"leader,omitempty"`
	Term      uint64 `json:"term"`
	Committed uint64 `json:"committed_index"`
	Applied   uint64 `json:"applied_index"`
	// Lag is the highest commit index reported by any member minus this member's applied index.
	Lag      uint64 `json:"lag"`
	Revision int64  `json:"revision"`

	Disk  DiskView   `json:"disk"`
	Rates RateView   `json:"rates"`
	Load  LoadView   `json:"load"`
	Peers []PeerView `json:"peers"`
	// Archive is the archive status according to this member, or nil if no archive is configured.
	Archive *ArchiveView `json:"archive,omitempty"`
	// Witness is this member's view of the witness, or nil if there is none.
	Witness *memberspb.Witness `json:"witness,omitempty"`
	// Audited reports whether the member writes an audit log, or is nil if that is unknown.
	Audited *bool `json:"audit_log,omitempty"`
	// Rejecting is the reason why this member rejects writes without an alarm, or "".
	Rejecting string `json:"rejecting,omitempty"`
	// Conflicts lists the names of the peers that have another history.
	Conflicts []string `json:"conflicts,omitempty"`
	// Facts is only sent between members, on request, and in OwnView.
	Facts *health.Member `json:"facts,omitempty"`

	err     error // of which Error is the text
	hasDisk bool  // an embedded member can start without client URLs
}

// ArchiveView is the status of continuous backup.
type ArchiveView struct {
	// Recording is set if this member writes the archive.
	Recording bool `json:"recording"`
	// Revision and Time identify the latest restorable point. They are zero if there is none.
	Revision uint64    `json:"revision"`
	Time     time.Time `json:"time,omitzero"`
	// Problem describes the current archive failure, or is "".
	Problem string `json:"problem,omitempty"`
}

// DiskView is a member's disk usage.
type DiskView struct {
	// SizeBytes is the logical database size. QuotaBytes is its limit, or 0 if there is none.
	SizeBytes  int64 `json:"size_bytes"`
	QuotaBytes int64 `json:"quota_bytes"`
	// StateBytes and LogBytes are the sizes of the database and the Raft log on disk.
	StateBytes int64 `json:"state_bytes"`
	LogBytes   int64 `json:"log_bytes"`
	// FreeBytes and TotalBytes describe the file system. They are 0 if unknown.
	FreeBytes  uint64 `json:"free_bytes"`
	TotalBytes uint64 `json:"total_bytes"`
	// SyncMillis is the longest Raft log fsync in the last few seconds, or 0 if there was none.
	SyncMillis float64 `json:"sync_ms"`
}

// LoadView is a member's current load.
type LoadView struct {
	Keys         int `json:"keys"`
	Leases       int `json:"leases"`
	Watchers     int `json:"watchers"`
	WatchStreams int `json:"watch_streams"`
	// Pending is the number of requests waiting to be proposed.
	Pending int `json:"pending"`
}

// PeerView is the status of a member's connection to a peer.
type PeerView struct {
	ID        string `json:"id"`
	Connected bool   `json:"connected"`
	// RoundTripMillis is the round-trip time of the last ping, or 0 if there was none.
	RoundTripMillis float64 `json:"round_trip_ms"`
	// Lost counts the messages to the peer that were dropped since startup.
	Lost uint64 `json:"lost_messages"`
}

// ClusterView is the status of all members, as collected by one of them.
type ClusterView struct {
	ClusterID string `json:"cluster_id"`
	// Version is the cluster version.
	Version string `json:"version"`
	// Asked is the member that collected the view. Leader is the leader according to that member,
	// or "" if it knows none.
	Asked  string `json:"asked"`
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	// Members is sorted by ID.
	Members []MemberView `json:"members"`
	Alarms  []AlarmView  `json:"alarms"`
	// Witness is the leader's view of the witness if it is known, or nil if there is no witness.
	Witness *memberspb.Witness `json:"witness,omitempty"`
	// Autopilot is nil if autopilot is off on this member and has never acted in the cluster.
	Autopilot *AutopilotView `json:"autopilot,omitempty"`
	// LogicalClusters is set if the cluster has ever had a logical cluster.
	LogicalClusters bool `json:"logical_clusters,omitempty"`
	// RejectingQuotas holds the prefixes of the quotas that are rejecting writes.
	RejectingQuotas [][]byte `json:"rejecting_quotas,omitempty"`
	// Health covers the logical clusters too.
	Health health.Report `json:"health"`
	// Facts is what the collecting member knows. Facts.Root.Members is parallel to Members.
	Facts health.Facts `json:"-"`
}

// AlarmView is an active alarm. Member is "0" for a cluster-wide alarm.
type AlarmView struct {
	Member string `json:"member"`
	Alarm  string `json:"alarm"`
}

// View collects the status of all members. A member that does not respond within a second is listed
// with the error. View performs no authorization; callers should use RequireAdmin.
func (s *Service) View(ctx context.Context) ClusterView {
	ctx, cancel := context.WithTimeout(ctx, ViewTimeout)
	defer cancel()
	members, facts := s.survey(ctx, false)
	view := ClusterView{
		ClusterID: fmt.Sprintf("%x", s.Local.ClusterID()), Version: s.Local.ClusterVersion(),
		Asked:  s.Local.ID().String(),
		Alarms: []AlarmView{}, Members: members, Facts: facts,
	}
	for _, a := range s.Meter.Measure().Alarms {
		view.Alarms = append(view.Alarms, AlarmView{a.Member.String(), a.Kind})
	}
	st := s.Local.Leadership()
	view.Term = uint64(st.Term)
	if st.Leader != 0 {
		view.Leader = st.Leader.String()
	}
	view.Autopilot, view.LogicalClusters = s.AutopilotView(), s.Store.Catalog().Version > 0
	for _, q := range s.Store.Quotas() {
		if q.Rejecting() {
			view.RejectingQuotas = append(view.RejectingQuotas, []byte(q.Prefix))
		}
	}
	view.Witness = view.leadersWitness()
	return view.With(CrossCheck{})
}

// fillLag sets each member's lag behind the highest reported commit index.
func fillLag(members []MemberView) {
	var furthest uint64
	for _, m := range members {
		furthest = max(furthest, m.Committed)
	}
	for i := range members {
		if m := &members[i]; m.Role != RoleUnknown && !m.Partial {
			m.Lag = furthest - m.Applied
		}
	}
}

// PeerViews queries all other members concurrently and returns their views in the order of the
// member table.
func (s *Service) PeerViews(ctx context.Context) []MemberView {
	ctx, cancel := context.WithTimeout(ctx, ViewTimeout)
	defer cancel()
	return s.queryViews(ctx, false)
}

// ReleaseOf queries a peer for its Kvorum release. It takes at most ViewTimeout.
func (s *Service) ReleaseOf(ctx context.Context, id group.MemberID) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, ViewTimeout)
	defer cancel()
	view, err := s.fetchView(ctx, store.Member{ID: id}, false)
	if err != nil {
		return "", err
	}
	return view.Kvorum, nil
}

func (s *Service) queryViews(ctx context.Context, withFacts bool) []MemberView {
	var others []store.Member
	for _, m := range s.Local.Members() {
		if m.ID != s.Local.ID() {
			others = append(others, m)
		}
	}
	out := make([]MemberView, len(others))
	var wait sync.WaitGroup
	for i, m := range others {
		wait.Go(func() {
			view, err := s.fetchView(ctx, m, withFacts)
			if err != nil {
				view = rowOf(m)
				view.Role, view.Error, view.err = RoleUnknown, err.Error(), err
			}
			out[i] = view
		})
	}
	wait.Wait()
	return out
}

// rowOf returns the part of a MemberView that comes from the member table.
func rowOf(m store.Member) MemberView {
	return MemberView{
		ID: m.ID.String(), Name: m.Name, PeerURLs: append([]string{}, m.PeerURLs...),
		ClientURLs: append([]string{}, m.ClientURLs...), Peers: []PeerView{}, Learner: m.IsLearner,
		hasDisk: m.Disk != "",
	}
}

func (s *Service) fetchView(
	ctx context.Context, m store.Member, withFacts bool,
) (MemberView, error) {
	if etcd := s.Local.Etcd(); etcd != nil {
		return s.etcdView(etcd, m)
	}
	conn, err := s.Local.Conn(m.ID)
	if err != nil {
		return MemberView{}, err
	}
	resp := &wrapperspb.BytesValue{}
	if err := conn.Invoke(ctx, "/"+peerrpc.ViewService+"/Member", wrapperspb.Bool(withFacts), resp,
		grpc.MaxCallRecvMsgSize(maxViewBytes)); err != nil {
		return MemberView{}, fmt.Errorf("failed to get status of member %s: %w", m.ID, err)
	}
	view, err := decodeView(resp.Value)
	if err == nil && view.ID != m.ID.String() {
		err = fmt.Errorf("member %s responded at the peer URL of member %s: correct the peer URLs",
			view.ID, m.ID)
	}
	return view, err
}

func decodeView(b []byte) (MemberView, error) {
	var v MemberView
	if err := json.Unmarshal(b, &v); err != nil {
		return v, fmt.Errorf("failed to decode member status: %w", err)
	}
	return v, nil
}

// peerView serves a member's view.
func (s *Service) peerView(
	ctx context.Context, withFacts *wrapperspb.BoolValue,
) (*wrapperspb.BytesValue, error) {
	b, err := json.Marshal(s.ownView(ctx, withFacts.GetValue()))
	return wrapperspb.Bytes(b), err
}

func (s *Service) ownView(ctx context.Context, withFacts bool) MemberView {
	if !withFacts {
		return s.memberView(s.forClients(s.Inspector.Describe()))
	}
	own := s.forClients(s.Inspector.SelfTest(ctx))
	v := s.memberView(own)
	v.Facts = &own
	return v
}

// memberView returns this member's own status.
func (s *Service) memberView(own health.Member) MemberView {
	row := store.Member{ID: s.Local.ID(), Name: s.Local.Name()}
	if m, ok := s.Local.LookUp(s.Local.ID()); ok {
		row = m
	}
	v := rowOf(row)
	n, st := s.Meter.Measure(), s.Local.Leadership()
	v.Role, v.Version, v.Term = st.Role.String(), s.Supported.String(), uint64(st.Term)
	v.Kvorum, v.Features, v.LeaderPriority = s.Version, s.features(), s.LeaderPriority
	if st.Leader != 0 {
		v.Leader = st.Leader.String()
	}
	v.Committed, v.Applied, v.Revision = n.Committed, n.Applied, n.Revision
	v.Disk = s.diskView(n)
	v.DataDir, _ = filepath.Abs(s.DataDir) // "" if the working directory no longer exists
	v.Rates, v.Witness = s.Meter.rates.now(), own.Witness
	if a := n.Archive; a != nil {
		to := a.Latest()
		v.Archive = &ArchiveView{a.Recording, to.Label, to.Time, a.Problem}
	}
	v.Audited, v.Rejecting = own.Audited, own.Findings().First(health.Rejecting)
	for _, c := range own.Conflicts {
		v.Conflicts = append(v.Conflicts, c.Name)
	}
	v.Load = LoadView{
		Keys: n.Keys, Leases: n.Leases, Watchers: n.Watches.Watchers,
		WatchStreams: n.Watches.Streams, Pending: n.Pending,
	}
	for _, p := range n.Peers {
		v.Peers = append(v.Peers, PeerView{
			ID: p.ID.String(), Connected: p.Active(), Lost: p.Dropped,
			RoundTripMillis: float64(s.Meter.Network.roundTrip(p.ID).Microseconds()) / 1000,
		})
	}
	return s.hideMachine(v)
}

func (s *Service) diskView(n Measurements) DiskView {
	d := DiskView{
		SizeBytes: n.SizeBytes, QuotaBytes: max(n.QuotaBytes, 0), StateBytes: n.PhysicalBytes,
		LogBytes: n.LogBytes, SyncMillis: float64(s.Meter.syncs.record(0).Microseconds()) / 1000,
	}
	if usage, err := disk.Usage(s.FS, s.DataDir); err == nil {
		d.FreeBytes, d.TotalBytes = usage.AvailBytes, usage.TotalBytes
	}
	return d
}

// etcdView replaces fetchView before the cutover, when members cannot query each other.
func (s *Service) etcdView(etcd engine.Etcd, row store.Member) (MemberView, error) {
	m := etcd.MemberStatus(row.ID, row.Name)
	if m.Runs == memberspb.RunsUnknown {
		return MemberView{}, errors.New("the member does not respond at its peer URLs")
	}
	v, role := rowOf(row), replica.Follower
	if row.IsLearner {
		role = replica.Learner
	} else if s.Local.Leadership().Leader == row.ID {
		role = replica.Leader
	}
	v.Role, v.Version = role.String(), cmp.Or(m.Version, local.APIVersion)
	v.Partial, v.Runs = true, m.Runs
	return v, nil
}

// leadersWitness returns the witness status of the leader, whose view is exact, or else that of the
// member that collected the view.
func (v ClusterView) leadersWitness() *memberspb.Witness {
	var own *memberspb.Witness
	for _, m := range v.Members {
		if m.ID == v.Leader && m.Witness != nil {
			return m.Witness
		}
		if m.ID == v.Asked {
			own = m.Witness
		}
	}
	return own
}
