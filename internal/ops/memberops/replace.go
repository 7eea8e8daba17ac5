package memberops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	// replacePollInterval is how often the member list is polled for the completed swap.
	replacePollInterval = 500 * time.Millisecond
	// replaceStatusTimeout limits a status request to a single member.
	replaceStatusTimeout = time.Second
	// clusterListInterval is how often the logical clusters are listed, which tests all of them.
	clusterListInterval = 3 * time.Second
)

// Replacement replaces one member with a new one.
type Replacement struct {
	Conn *client.Client
	// Open connects to a single member, to query its progress.
	Open Open
	// Timeout limits each request.
	Timeout time.Duration
	// PeerURLs are the new member's peer URLs. Name is the name used in its start command; if it is
	// empty, the old member's name is used.
	PeerURLs []string
	Name     string
	// Out receives progress messages.
	Out io.Writer

	// Old is the member being replaced, and Added is the new member. Begin sets both.
	Old   uint64
	Added *memberspb.Member

	// pending is the result of pendingClusters at the time listed.
	pending string
	listed  time.Time
}

// withTimeout returns the context for one request.
func (r *Replacement) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, r.Timeout)
}

func (r *Replacement) list(ctx context.Context) (*memberspb.ListResponse, error) {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	return r.Conn.Members(ctx)
}

// Begin adds the new member as a learner, unless it was already added. text identifies the member
// to replace.
func (r *Replacement) Begin(ctx context.Context, text string) error {
	list, err := r.list(ctx)
	if err != nil {
		return errhint.Member("member replace", err)
	}
	old, err := Find(list.Members, text)
	if err != nil && r.alreadyReplaced(list.Members, text) {
		fmt.Fprintf(r.Out, "Member %s has already been replaced.\n", text)
		return nil
	}
	if err != nil {
		return err
	}
	r.Old = old.Id
	at := slices.IndexFunc(list.Members, func(m *memberspb.Member) bool {
		return m.Id != old.Id && r.hasPeerURLs(m)
	})
	other := slices.IndexFunc(list.Members, func(m *memberspb.Member) bool {
		return m.Replaces == old.Id
	})
	name := cmp.Or(r.Name, old.Name)
	switch {
	case at >= 0 && list.Members[at].Replaces == old.Id:
		r.Added = list.Members[at]
		fmt.Fprintf(r.Out, "Member %s was already added to replace %s.\n", ID(r.Added.Id),
			ID(old.Id))
		r.printStart(name, list.Members)
		return nil
	case at >= 0:
		return usage.Errorf("member replace: %s is already the peer URL of member %s: specify a "+
			"different URL",
			strings.Join(r.PeerURLs, ","), ID(list.Members[at].Id))
	case other >= 0:
		m := list.Members[other]
		return usage.Errorf("member replace: member %s at %s was already added to replace %s: "+
			"start that member, or remove it first with \"kvorum member remove %s\"",
			ID(m.Id), strings.Join(m.PeerUrls, ","), text, ID(m.Id))
	case r.hasPeerURLs(old) && r.isReachable(ctx, old):
		return usage.Errorf("member replace: %s is still running at %s: stop it first, or give "+
			"the new member a different URL", text, strings.Join(r.PeerURLs, ","))
	}
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	addedName := r.Name
	if addedName == old.Name {
		addedName = "" // until the swap, the name must identify only the old member
	}
	resp, err := r.Conn.MemberReplaceAs(ctx, old.Id, r.PeerURLs, addedName)
	if err != nil {
		return errhint.Member("member replace "+text, err)
	}
	r.Added = resp.Member
	fmt.Fprintf(r.Out, "Member %s added to cluster %s as a learner to replace %s.\n",
		ID(r.Added.Id), ID(resp.Header.GetClusterId()), ID(old.Id))
	r.printStart(name, resp.Members)
	return nil
}

// hasPeerURLs reports whether m has the new member's peer URLs.
func (r *Replacement) hasPeerURLs(m *memberspb.Member) bool {
	return slices.Equal(slices.Sorted(slices.Values(m.PeerUrls)), r.PeerURLs)
}

// alreadyReplaced reports whether text, which matches no current member, is the ID of a member
// whose replacement completed after the command was interrupted. If so, it sets Old and Added.
func (r *Replacement) alreadyReplaced(members []*memberspb.Member, text string) bool {
	id, err := ParseID(text)
	at := slices.IndexFunc(members, r.hasPeerURLs)
	if err != nil || at < 0 || members[at].IsLearner {
		return false
	}
	r.Old, r.Added = id, members[at]
	return true
}

// printStart prints the command that starts the new member, unless it has already started.
func (r *Replacement) printStart(name string, members []*memberspb.Member) {
	if r.Added.Name == "" {
		StartCommandsFor(name, r.Added, members).print(r.Out)
	}
}

// isReachable reports whether m responds to a status request.
func (r *Replacement) isReachable(ctx context.Context, m *memberspb.Member) bool {
	_, err := r.status(ctx, m)
	return err == nil
}

// status returns the status of m.
func (r *Replacement) status(ctx context.Context, m *memberspb.Member) (*pb.StatusResponse, error) {
	if len(m.ClientUrls) == 0 {
		return nil, errors.New("the member has not published a client URL")
	}
	conn, err := r.Open(m.ClientUrls)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, replaceStatusTimeout)
	defer cancel()
	return conn.Status(ctx)
}

// Finish waits until the leader has swapped the old member for the new one.
func (r *Replacement) Finish(ctx context.Context) (*memberspb.ListResponse, error) {
	ticker := time.Tick(replacePollInterval)
	last := ""
	for {
		list, err := r.list(ctx)
		switch {
		case err == nil:
			if done, err := r.swapped(list); done || err != nil {
				return list, err
			}
		case ctx.Err() == nil && status.Code(errhint.Status(err)) != codes.Unavailable &&
			status.Code(errhint.Status(err)) != codes.DeadlineExceeded:
			return nil, errhint.Member("member replace", err)
		}
		if text := r.progress(ctx, list.GetMembers()); text != last && ctx.Err() == nil {
			last = text
			fmt.Fprintln(r.Out, text)
		}
		select {
		case <-ctx.Done():
			return nil, usage.Unavailable(progname.Errorf("member replace: interrupted; the "+
				"replacement will complete when the new member has caught up; to resume waiting, "+
				"run \"kvorum member replace %s %s\"", ID(r.Old), strings.Join(r.PeerURLs, ",")))
		case <-ticker:
		}
	}
}

// swapped reports whether the new member has become a voter, which also removes the old one.
func (r *Replacement) swapped(list *memberspb.ListResponse) (bool, error) {
	i := slices.IndexFunc(list.Members,
		func(m *memberspb.Member) bool { return m.Id == r.Added.Id })
	if i < 0 {
		return false,
			progname.Errorf("member replace: the new member %s was removed by another client: "+
				"check \"kvorum member list\" and start over", ID(r.Added.Id))
	}
	r.Added = list.Members[i]
	return !r.Added.IsLearner, nil
}

// progress returns a line that describes the new member's progress.
func (r *Replacement) progress(ctx context.Context, members []*memberspb.Member) string {
	if r.Added.Name == "" { // a member publishes its name after it has received the data
		for _, t := range r.transfers(ctx, members) {
			if t.To == ID(r.Added.Id) {
				return "the new member is receiving a snapshot: " + transferProgress(t)
			}
		}
		return "waiting for the new member to start"
	}
	here, err := r.status(ctx, r.Added)
	if err != nil {
		return "the new member has started but is not responding on its client URLs"
	}
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	there, err := r.Conn.Status(ctx)
	if err != nil {
		return "the new member is catching up"
	}
	if clusters := r.pendingClusters(ctx, members); clusters != "" {
		return clusters
	}
	return fmt.Sprintf("the new member is catching up: entry %d of %d",
		min(here.RaftAppliedIndex, there.RaftAppliedIndex),
		there.RaftAppliedIndex)
}

// pendingClusters describes the logical clusters that the old machine has yet to hand over. It
// returns "" if there are none, or if that is unknown.
func (r *Replacement) pendingClusters(ctx context.Context, members []*memberspb.Member) string {
	if time.Since(r.listed) < clusterListInterval {
		return r.pending
	}
	r.listed, r.pending = time.Now(), ""
	if old, err := Find(members, ID(r.Old)); err == nil {
		list, _ := r.Conn.ClusterList(ctx, &clusterspb.ClusterListRequest{Deleted: true})
		r.pending = describeHandover(list.GetClusters(), old.Name)
	}
	return r.pending
}

func describeHandover(all []*clusterspb.LogicalCluster, machine string) string {
	all = slices.DeleteFunc(all, func(c *clusterspb.LogicalCluster) bool {
		return c.State == clusterspb.StateHealthy || !slices.ContainsFunc(c.Members,
			func(m *clusterspb.LogicalMember) bool { return m.Machine == machine })
	})
	if len(all) == 0 {
		return ""
	}
	first := append([]string{all[0].Settings.GetName() + " is " + all[0].State}, all[0].Problems...)
	return fmt.Sprintf("waiting for %s: %s", textutil.Pluralize(len(all), "logical cluster"),
		textutil.OneLine(strings.Join(first, "; ")))
}

// transfers returns the snapshots that the leader is sending, or nil if it cannot be reached.
func (r *Replacement) transfers(
	ctx context.Context, members []*memberspb.Member,
) []memberspb.SnapshotTransfer {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	local, _ := r.Conn.Status(ctx)
	for _, m := range members {
		if m.Id != local.GetLeader() {
			continue
		}
		if leader, err := r.status(ctx, m); err == nil {
			return memberspb.SnapshotTransfersOf(leader)
		}
	}
	return nil
}
