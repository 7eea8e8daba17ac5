package logical

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// joinReport is the kind of the root's report with which a machine requests a membership.
	joinReport = "logical-join"
	// maxJoinSlot is how long a learner counts toward maxJoins, so that one that is stuck does not
	// block the others.
	maxJoinSlot = time.Minute
)

// joinRequest is sent to all machines. Only the one with the cluster's leader acts on it.
type joinRequest struct {
	Cluster  uint64
	Machine  string
	PeerURLs []string
	// Failed is set if the machine's previous member has failed. It may still be connected.
	Failed bool
	// Token stays the same until the machine has received a membership.
	Token string

	// succeeds holds the peer URLs of a machine with the same name that the requester replaces.
	// The receiver sets it.
	succeeds []string
}

// admissions makes a leader's responses repeatable. A configuration change can outlast the request,
// and a retry that replaced the learner would take even longer.
type admissions struct {
	mu   sync.Mutex              // held while a request is served
	last map[string]addedLearner // by machine
}

type addedLearner struct {
	token string
	id    group.MemberID
}

// joinResponse is empty unless it comes from the leader.
type joinResponse struct {
	Join    *member.Join `json:",omitempty"`
	Refusal string       `json:",omitempty"`
}

// join has the cluster add a learner for this machine, and starts it in dir. discard, which
// is nil unless the learner replaces a member, is called in between.
func (r *runner) join(e *Entry, dir string, discard func() error) error {
	select {
	case r.resources.joins <- struct{}{}:
	default:
		return waiting{fmt.Errorf("waiting for %d other members to catch up", maxJoins)}
	}
	release := sync.OnceFunc(func() { <-r.resources.joins })
	cfg, err := r.requestMembership(e, dir, discard != nil)
	if err == nil && discard != nil {
		err = discard()
	}
	if err == nil {
		err = r.open(cfg)
	}
	if r.current.Load() == nil {
		release()
		return err
	}
	timer := time.AfterFunc(maxJoinSlot, release)
	r.current.Load().releaseSlot = func() { timer.Stop(); release() }
	return nil
}

func (r *runner) requestMembership(e *Entry, dir string, failed bool) (member.Config, error) {
	cfg := r.resources.memberConfig(e, dir)
	r.joinToken = cmp.Or(r.joinToken, rand.Text())
	request := joinRequest{
		Cluster: e.ID, Machine: r.name, PeerURLs: r.roster.peerURLs()[r.name], Failed: failed,
		Token: r.joinToken,
	}
	if request.PeerURLs == nil {
		return cfg, waiting{errors.New("waiting for the root's member to join its cluster")}
	}
	if _, replaced := r.roster.currentURLs(); slices.Equal(replaced[r.name], request.PeerURLs) {
		return cfg, waiting{errors.New("this machine is being replaced")}
	}
	why := "the cluster has no leader"
	reports := r.roster.root().Reports.CollectReports(r.ctx, joinReport, []byte(encode(request)))
	for _, report := range reports {
		var response joinResponse
		switch {
		case report.Err != nil || json.Unmarshal(report.Data, &response) != nil:
		case response.Join != nil:
			r.joinToken = "" // a member ID must not be used by a second data directory
			cfg.Join, cfg.InitialClusterSet = response.Join, true
			cfg.InitialCluster = map[string][]string{r.name: request.PeerURLs}
			return cfg, nil
		case response.Refusal != "":
			why = response.Refusal
		}
	}
	if failed {
		return cfg, fmt.Errorf("cannot replace the member, because %s", why)
	}
	return cfg, waiting{fmt.Errorf("this machine has no data of the cluster and cannot join "+
		"it yet, because %s", why)}
}

// serveJoin is the Reporter of joinReport.
func (h *hosted) serveJoin(request joinRequest) any {
	r, in := h.runners.runner(request.Cluster), h.runners.instance(request.Cluster)
	if r == nil || in == nil || in.Leadership().Role != replica.Leader ||
		h.catalog.isContested(request.Cluster) {
		return joinResponse{}
	}
	current, replaced := h.roster.currentURLs()
	if slices.Equal(current[request.Machine], request.PeerURLs) &&
		h.roster.atSettingsLevel() {
		request.succeeds = replaced[request.Machine]
	}
	join, err := addLearner(h.ctx, in, r.entry.Load().Entry, request)
	if err != nil {
		return joinResponse{Refusal: err.Error()}
	}
	wait.Signal(r.wake)
	return joinResponse{Join: join}
}

// addLearner adds a member for a machine that has none with usable data. Its ID is always new,
// because an earlier one may have acknowledged entries.
func addLearner(
	ctx context.Context, in *instance, e *Entry, request joinRequest,
) (*member.Join, error) {
	if !slices.Contains(e.Machines, request.Machine) {
		return nil, errors.New("the leader's entry does not list this machine")
	}
	if !in.admissions.mu.TryLock() {
		return nil, errors.New("another member is being added")
	}
	defer in.admissions.mu.Unlock()
	table, last := in.MemberTable(), in.admissions.last[request.Machine]
	if row, found := table.Lookup(last.id); found && row.IsLearner && request.Token != "" &&
		request.Token == last.token {
		return in.joinAs(last.id, table), nil
	}
	learner := store.Member{Name: request.Machine, PeerURLs: request.PeerURLs, AutoPromote: true}
	for _, row := range table.Rows {
		if row.Name != request.Machine {
			continue
		}
		switch request.fateOf(row, in.ID(), in.Connected(row.ID)) {
		case blocksRequest:
			return nil, errors.New("another process runs a member under this machine's name")
		case removedAtOnce:
			var err error
			table, err = in.server.Cluster.Manager.Change(ctx, membership.Change{
				If: table.ConfigIndex, Remove: []group.MemberID{row.ID},
			})
			if err != nil {
				return nil, fmt.Errorf("an earlier learner could not be removed: %w", err)
			}
		case replacedOnCatchUp:
			// Of several voters with the name, the one at the requester's address has priority.
			if learner.Replaces == 0 || slices.Equal(row.PeerURLs, request.PeerURLs) {
				learner.Replaces = row.ID
			}
		}
	}
	next, err := in.server.Cluster.Manager.Change(ctx, membership.Change{
		If: table.ConfigIndex, New: []store.Member{learner},
	})
	if err != nil {
		return nil, fmt.Errorf("the learner could not be added: %w", err)
	}
	for _, row := range next.Rows {
		if _, old := table.Lookup(row.ID); !old && row.Name == request.Machine {
			in.admissions.last[request.Machine] = addedLearner{request.Token, row.ID}
			return in.joinAs(row.ID, next), nil
		}
	}
	return nil, errors.New("the learner was removed again")
}

func (in *instance) joinAs(id group.MemberID, table store.MemberTable) *member.Join {
	join := &member.Join{Cluster: in.ClusterID(), ID: uint64(id)}
	for _, row := range table.Rows {
		join.Members = append(join.Members, member.JoinMember{
			ID: uint64(row.ID), Name: row.Name, PeerURLs: row.PeerURLs, ClientURLs: row.ClientURLs,
			IsLearner: row.IsLearner,
		})
	}
	return join
}
