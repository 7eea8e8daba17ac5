package fault

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/lab/harness"
)

const (
	// resizeWriters is the number of concurrent writers. Each uses all endpoints.
	resizeWriters = 4
	// growMax is the longest allowed gap between acknowledgments while members are added. It is
	// shorter than an election.
	growMax = 500 * time.Millisecond
	// electionMax is the maximum duration of an undisturbed election with the default settings:
	// followers detect a lost leader within twice the election timeout.
	electionMax = 2 * time.Second
	// endsMax is the time limit for a member that is expected to exit.
	endsMax = 20 * time.Second
	// writesAround is the number of writes each writer completes before and after each step.
	writesAround = 30
)

// resizing changes a cluster's membership, and updates the writers' endpoints as an operator would.
type resizing struct {
	*trial
	client  *clientv3.Client
	figures *table
}

// TestGrowAndShrink grows a cluster from one member to three, then to five, and shrinks it back to
// three while clients write. Along the way it removes the leader, replaces a dead member, and
// restarts a member with an empty data directory. It logs the longest gap between acknowledgments
// for each step, and finally checks every acknowledged write on every member. With -short it skips
// the five-member steps and the dead member.
func TestGrowAndShrink(t *testing.T) {
	var flags []string
	if testing.Short() {
		// By default, a membership change is rejected until the members have been connected for
		// five seconds.
		flags = append(flags, "--strict-reconfig-check=false")
	}
	r := &resizing{
		trial:   startTrial(t, harness.Config{Size: 1, Flags: flags}),
		figures: newTable("longest gap between acknowledged writes, by membership change"),
	}
	r.client = r.newClient()
	conns := slices.Repeat([]*grpc.ClientConn{r.client.ActiveConnection()}, resizeWriters)
	load := r.startWritersOn(conns, seq(resizeWriters), 0)
	grown := []string{
		r.step(t, "1 -> 2 members", r.grow),
		r.step(t, "2 -> 3 members", r.grow),
	}
	moved := []string{r.step(t, "the first member restarts with an empty disk", r.wipedFirst)}
	if !testing.Short() {
		moved = append(moved,
			r.step(t, "3 -> 4 members, a learner is promoted", r.growByHand),
			r.step(t, "4 -> 5 members", r.grow),
			r.step(t, "5 -> 4 members, a follower is removed", func(ctx context.Context) error {
				return r.shrink(ctx, false)
			}),
		)
	} else {
		moved = append(moved, r.step(t, "3 -> 4 members, a learner is promoted", r.growByHand))
	}
	moved = append(moved,
		r.step(t, "4 -> 3 members, the leader is removed", func(ctx context.Context) error {
			return r.shrink(ctx, true)
		}))
	if !testing.Short() {
		moved = append(moved, r.step(t, "a follower dies and is replaced", r.replaceDead))
	}
	moved = append(moved, r.step(t, "a follower restarts with an empty disk", r.wipedFollower))
	load.Stop()
	r.conns = nil
	for _, m := range r.Members {
		r.conns = append(r.conns, dial(m))
	}
	must(t, errors.Join(r.verifyAll(r.Ctx), r.ledger.uniqueRevisions()))
	acks, top := r.ledger.totals()
	t.Logf("%d writes acknowledged up to revision %d, none lost\n%v", acks, top,
		r.figures)
	for _, row := range grown {
		r.figures.bound(t, row, 100, growMax)
	}
	for _, row := range moved {
		r.figures.bound(t, row, 100, electionMax)
	}
}

// step runs one cluster change, waiting for writes before and after it, and returns the name of its
// table row.
func (r *resizing) step(t *testing.T, name string, do func(context.Context) error) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), phaseMax)
	defer cancel()
	writers := seq(resizeWriters)
	err := r.ledger.waitAcks(ctx, writers, writesAround)
	r.ledger.longestPause(writers)
	began := time.Now()
	if err == nil {
		err = do(ctx)
	}
	took := time.Since(began)
	if err == nil {
		err = r.ledger.waitAcks(ctx, writers, writesAround)
	}
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	r.figures.add(name, r.ledger.longestPause(writers))
	t.Logf("%s: took %.2f s", name, took.Seconds())
	return name
}

// grow adds a voter through etcd's API, starts it and waits until it can vote.
func (r *resizing) grow(ctx context.Context) error {
	m, added, err := r.add(ctx, r.client.MemberAdd)
	if err != nil {
		return err
	}
	for {
		list, err := r.client.MemberList(ctx)
		votes := func(row *pb.Member) bool {
			// Until the member can vote, Kvorum marks it in an extension field; etcd's IsLearner
			// field already reports it as a voter.
			return row.ID == added && !row.IsLearner && len(row.ProtoReflect().GetUnknown()) == 0
		}
		if err == nil && slices.ContainsFunc(list.Members, votes) {
			break
		}
		if err := pause(ctx, pollPause); err != nil {
			return fmt.Errorf("%s did not become a voter; members: %v: %w", m.Name, list, err)
		}
	}
	r.join(m)
	return nil
}

// growByHand adds a learner and promotes it once it has caught up.
func (r *resizing) growByHand(ctx context.Context) error {
	m, added, err := r.add(ctx, r.client.MemberAddAsLearner)
	if err != nil {
		return err
	}
	err = untilAllowed(ctx, func() error {
		_, err := r.client.MemberPromote(ctx, added)
		return err
	})
	if err != nil {
		return fmt.Errorf("promote %s: %w", m.Name, err)
	}
	r.join(m)
	return nil
}

// add adds a member and starts it.
func (r *resizing) add(
	ctx context.Context, call func(context.Context, []string) (*clientv3.MemberAddResponse, error),
) (m *harness.Member, id uint64, err error) {
	m = r.NewJoiner(r.Members...)
	err = untilAllowed(ctx, func() error {
		added, err := call(ctx, []string{m.PeerURL()})
		if err == nil {
			id = added.Member.ID
		}
		return err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("add %s: %w", m.Name, err)
	}
	return m, id, errors.Join(m.Start(), m.Ready(ctx))
}

// untilAllowed retries ask while the cluster reports that it is not ready for the change.
func untilAllowed(ctx context.Context, ask func() error) error {
	for {
		err := ask()
		if err == nil || !errors.Is(err, rpctypes.ErrUnhealthy) &&
			!errors.Is(err, rpctypes.ErrMemberLearnerNotReady) {
			return err
		}
		if err := pause(ctx, pollPause); err != nil {
			return err
		}
	}
}

// join adds a member to the running members and the client's endpoints.
func (r *resizing) join(m *harness.Member) {
	r.Members = append(r.Members, m)
	r.client.SetEndpoints(r.Endpoints()...)
}

// shrink removes the leader or a follower while clients still use its endpoint. The process must
// exit on its own with status 0, and must exit again if it is restarted.
func (r *resizing) shrink(ctx context.Context, leader bool) error {
	m, id, err := r.pick(ctx, leader)
	if err != nil {
		return err
	}
	if err := r.remove(ctx, m, id); err != nil {
		return err
	}
	if code, err := m.ExitStatus(ctx); err != nil || code != 0 {
		return fmt.Errorf("removed member %s: exit status %d, want 0: %w", m.Name, code, err)
	}
	code := m.RunToExit()
	if list, err := r.client.MemberList(ctx); err != nil || len(list.Members) != len(r.Members) {
		return fmt.Errorf("removed member %s was restarted and exited with status %d; members "+
			"afterwards: %v: %w", m.Name, code, list, err)
	}
	return nil
}

// remove removes a member from the cluster and calls leave.
func (r *resizing) remove(ctx context.Context, m *harness.Member, id uint64) error {
	m.MayExit.Store(true)
	err := untilAllowed(ctx, func() error {
		_, err := r.client.MemberRemove(ctx, id)
		return err
	})
	if err != nil {
		return fmt.Errorf("remove %s: %w", m.Name, err)
	}
	r.leave(m)
	return nil
}

// leave drops a member from the running members and the client's endpoints.
func (r *resizing) leave(m *harness.Member) {
	r.Members = r.Others(m)
	r.client.SetEndpoints(r.Endpoints()...)
}

// pick returns the leader or the most recently added follower, and its ID. That follower's flags
// list the current members.
func (r *resizing) pick(ctx context.Context, leader bool) (*harness.Member, uint64, error) {
	for {
		for _, m := range slices.Backward(r.Members) {
			st, err := r.client.Status(ctx, m.Client)
			if err == nil && st.Leader != 0 && (st.Leader == st.Header.MemberId) == leader {
				return m, st.Header.MemberId, nil
			}
		}
		if err := pause(ctx, pollPause); err != nil {
			return nil, 0, fmt.Errorf("find a member: %w", err)
		}
	}
}

// replaceDead kills a follower, removes it and adds a new member.
func (r *resizing) replaceDead(ctx context.Context) error {
	m, id, err := r.pick(ctx, false)
	if err != nil {
		return err
	}
	r.Kill(m)
	if err := r.remove(ctx, m, id); err != nil {
		return err
	}
	return r.grow(ctx)
}

// wipedFirst wipes the founding member. With its original flags and no data, it would bootstrap a
// new cluster.
func (r *resizing) wipedFirst(ctx context.Context) error {
	first := r.Members[0]
	st, err := r.client.Status(ctx, first.Client)
	if err != nil {
		return err
	}
	return r.wiped(ctx, first, st.Header.MemberId)
}

func (r *resizing) wipedFollower(ctx context.Context) error {
	m, id, err := r.pick(ctx, false)
	if err != nil {
		return err
	}
	return r.wiped(ctx, m, id)
}

// wiped kills a member and restarts it with an empty data directory. The member is first dropped
// from the client's endpoints, because a founding member serves requests for up to half a second,
// until the other members reach it. It must exit with an error that suggests the recovery command.
// wiped then follows that advice, removing the member and adding a new one.
func (r *resizing) wiped(ctx context.Context, m *harness.Member, id uint64) error {
	r.Kill(m)
	r.leave(m)
	r.Wipe(m)
	m.MayExit.Store(true)
	if err := m.Start(); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, endsMax)
	defer cancel()
	code, err := m.ExitStatus(limited)
	if err != nil || code == 0 {
		return fmt.Errorf("wiped member %s: exit status %d, want an error: %w", m.Name, code, err)
	}
	if tail := m.LogTail(); !strings.Contains(tail, "kvorum member ") {
		return fmt.Errorf("wiped member %s did not suggest the recovery command:\n%s", m.Name, tail)
	}
	if err := r.remove(ctx, m, id); err != nil {
		return err
	}
	return r.grow(ctx)
}
