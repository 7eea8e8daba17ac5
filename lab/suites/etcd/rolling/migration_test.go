package rolling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// The methods of replacing a member.
const (
	inPlace   = "in-place"   // restart it on its data directory
	removeAdd = "remove-add" // remove it, and add a voter with an empty directory
	learner   = "learner"    // add a learner, promote it, and remove the old member
)

var methods = []string{inPlace, removeAdd, learner}

// The points of a replacement at which a fault can begin.
const (
	afterStop  = "after the old member has stopped"
	afterStart = "after the new member has started"
	inCutover  = "during the cutover"
)

// migration is one rolling migration.
type migration struct {
	*observer
	rng    *rand.Rand
	method string
	// fault is "kill", "partition" or empty. It strikes at faultPoint of replacement faultStep.
	fault, faultPoint string
	faultStep, step   int
}

// TestMatrix migrates every version and size with every method, without faults.
func TestMatrix(t *testing.T) {
	forVersions(t, "3.6", func(t *testing.T, version string) {
		for _, size := range []int{3, 5} {
			for _, secure := range []bool{false, true} {
				for _, method := range methods {
					if !*all && (size != 3 || !secure || method != learner) {
						continue
					}
					t.Run(fmt.Sprintf("%d/secure=%t/%s", size, secure, method), func(t *testing.T) {
						t.Parallel()
						m := migration{rng: rand.New(rand.NewPCG(*seed, 0)), method: method}
						m.run(t, setup{version: version, size: size, tls: secure, auth: secure})
					})
				}
			}
		}
	})
}

// TestMigrations runs migrations whose setup, order and fault depend on a seed. Even seeds have a
// fault, alternately a kill and a partition.
func TestMigrations(t *testing.T) {
	t.Parallel()
	for n := *seed; n < *seed+uint64(*migrations); n++ {
		t.Run(fmt.Sprint("seed=", n), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(n, 0))
			s := setup{
				version: versions[n%3], size: 3, tls: rng.IntN(2) == 0, auth: rng.IntN(2) == 0,
			}
			m := migration{rng: rng, method: inPlace}
			if n > 2 { // keep the default run short
				s.size += 2 * (rng.IntN(3) / 2)
				m.method = append([]string{inPlace}, methods...)[rng.IntN(4)]
			}
			if n%2 == 0 {
				m.fault, m.faultStep = "kill", rng.IntN(s.size)
				m.faultPoint = []string{afterStop, afterStart}[rng.IntN(2)]
				if n%4 == 0 && runtime.GOOS == "linux" {
					m.fault, s.partitions = "partition", true
				}
				if n/2%5 == 1 || n/2%5 == 2 {
					m.faultPoint, m.faultStep = inCutover, s.size-1
				}
			}
			m.run(t, s)
		})
	}
}

func (m *migration) run(t *testing.T, s setup) {
	t.Logf("CASE etcd %s, %d members, TLS %t, authentication %t, %s; %s %s", s.version, s.size,
		s.tls, s.auth, m.method, m.fault, m.faultPoint)
	s.movingClients = m.method == learner
	if s.size == 5 || !*all { // the check delays each added member by five seconds
		s.flags = []string{"--strict-reconfig-check=false"}
	}
	m.observer = startEtcd(t, s).observe()
	m.expectStatus("not-started", "possible")
	for step, i := range m.rng.Perm(s.size) {
		m.step = step
		switch m.method {
		case inPlace:
			m.replaceInPlace(i)
		case removeAdd:
			m.removeAndAdd(i)
		case learner:
			m.addLearnerAndRemove(i)
		}
		m.AwaitServing(m.Members...)
		m.waitWrites(15)
		if step == 0 || step == s.size-2 {
			m.expectStatus("following", "possible")
		}
	}
	if m.fault != "" && len(m.faults) != 1 {
		t.Errorf("%d faults were injected, expected 1", len(m.faults))
	}
	m.expectStatus("complete", "impossible")
	m.finish()
}

func (m *migration) replaceInPlace(i int) {
	m.stop(m.Members[i])
	m.reach(afterStop)
	m.start(m.Members[i], "kvorum")
	m.reach(afterStart)
	m.reach(inCutover)
}

func (m *migration) removeAndAdd(i int) {
	old := m.Members[i]
	others := m.Others(old)
	m.remove(old, others)
	m.reach(inCutover)
	m.reach(afterStop)
	m.Members[i] = m.add(old.Client, others, false)
	m.reach(afterStart)
}

func (m *migration) addLearnerAndRemove(i int) {
	old := m.Members[i]
	added := m.add("", m.Members, true)
	m.Members = append(m.Members, added)
	m.reach(afterStart)
	m.promote(added)
	m.AwaitServing(added)
	m.forwards[i].target.Store(&added.Client)
	m.remove(old, m.Others(old))
	m.Members[i], m.Members = added, m.Members[:m.size]
	m.reach(inCutover)
	m.reach(afterStop)
}

// add adds a member to the given ones and starts it as Kvorum. It listens for clients on the given
// address, unless that is empty.
func (c *rollout) add(client string, others []*member, asLearner bool) *member {
	c.T.Helper()
	added := c.NewJoiner(others...)
	added.Client = cmp.Or(client, added.Client)
	c.routePeers(added)
	c.reconfigure(added.Name+" is added", others[0], func(
		ctx context.Context, client *clientv3.Client, members []*pb.Member,
	) error {
		if c.ids[added] = find(members, added).GetID(); c.ids[added] != 0 {
			return nil
		}
		add := client.MemberAdd
		if asLearner {
			add = client.MemberAddAsLearner
		}
		_, err := add(ctx, []string{added.PeerURL()})
		return errors.Join(err, errors.New("it is not listed yet"))
	})
	c.AwaitServing(others...) // the new member compares its flags with the list of any of them
	c.start(added, "kvorum")
	return added
}

func (c *rollout) promote(added *member) {
	c.T.Helper()
	c.reconfigure(added.Name+" is promoted", c.Members[0], func(
		ctx context.Context, client *clientv3.Client, members []*pb.Member,
	) (err error) {
		if c.auth && c.version == "3.5" { // it does not forward the credentials to the leader
			client = c.Leader().Etcd()
		}
		if find(members, added).GetIsLearner() {
			_, err = client.MemberPromote(ctx, c.ids[added])
		}
		return err
	})
}

// remove removes a member and stops it. Like cluster managers, it first moves the leadership away,
// because etcd does not.
func (c *rollout) remove(old *member, others []*member) {
	c.T.Helper()
	old.MayExit.Store(true)
	c.reconfigure(old.Name+" is removed", others[0], func(
		ctx context.Context, client *clientv3.Client, members []*pb.Member,
	) error {
		if find(members, old) == nil {
			return nil
		}
		if s, err := others[0].Status(ctx); err != nil {
			return err
		} else if s.Leader == c.ids[old] {
			if _, err := old.Etcd().MoveLeader(ctx, c.ids[others[0]]); err != nil {
				return err
			}
		}
		_, err := client.MemberRemove(ctx, c.ids[old])
		return err
	})
	c.stop(old)
}

// reconfigure repeats a membership change, which receives the current members, until it succeeds.
func (c *rollout) reconfigure(
	what string, via *member, change func(context.Context, *clientv3.Client, []*pb.Member) error,
) {
	c.T.Helper()
	client := via.Etcd()
	c.Until(what, func(ctx context.Context) error {
		list, err := client.MemberList(ctx)
		if err != nil {
			return err
		}
		return change(ctx, client, list.Members)
	})
	c.logf("%s", what)
}

func find(members []*pb.Member, m *member) *pb.Member {
	for _, listed := range members {
		if slices.Contains(listed.PeerURLs, m.PeerURL()) {
			return listed
		}
	}
	return nil
}

// reach injects the fault if this is its point.
func (m *migration) reach(point string) {
	if m.fault == "" || point != m.faultPoint || m.step != m.faultStep {
		return
	}
	running := slices.DeleteFunc(slices.Clone(m.Members), func(m *member) bool {
		return !m.Running()
	})
	victim := running[m.rng.IntN(len(running))]
	delay := time.Duration(m.rng.Int64N(int64(electionTimeout)))
	if point == inCutover && !*baseline {
		delay /= 50
		m.waitCutover()
	}
	wait.For(m.Ctx, delay)
	length := electionTimeout/2 + time.Duration(m.rng.Int64N(int64(3*electionTimeout)))
	m.logf("%s of %s for %v, %s", m.fault, victim.Name, length, point)
	m.during(func() {
		if m.fault == "partition" {
			defer m.network.isolate(victim.Member)()
			wait.For(m.Ctx, length)
			return
		}
		must(m.T, victim.Kill())
		wait.For(m.Ctx, length)
		must(m.T, victim.Start())
	})
}

// waitCutover returns as soon as one member has recorded the cutover.
func (m *migration) waitCutover() {
	ctx, cancel := context.WithTimeout(m.Ctx, *stepMax)
	defer cancel()
	began := make(chan bool, len(m.Members))
	for _, member := range m.Members {
		if !member.Running() {
			continue
		}
		maintenance := member.Maintenance()
		m.running.Go(func() {
			for wait.For(ctx, 2*time.Millisecond) {
				if s, err := maintenance.Status(ctx, ""); err == nil {
					p, ok := memberspb.MigrationOf((*pb.StatusResponse)(s))
					if ok && p.Phase != memberspb.PhaseFollowing {
						began <- true
						return
					}
				}
			}
		})
	}
	select {
	case <-began:
	case <-ctx.Done():
		m.T.Fatalf("no member cut over: %v", context.Cause(ctx))
	}
}
