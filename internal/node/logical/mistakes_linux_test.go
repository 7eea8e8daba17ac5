package logical_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/client/clusterspb"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of TestMistakes")
	sequences = flag.Uint64("sequences", 1, "number of sequences of TestMistakes")
	steps     = flag.Int("steps", 10, "steps in each sequence of TestMistakes")
)

// tenant is the model of a logical cluster.
type tenant struct {
	port    int
	deleted bool
	keys    map[string]string // all acknowledged writes
}

// mistakes draws an operator's actions on four machines.
type mistakes struct {
	*fleet
	rng     *rand.Rand
	tenants map[string]*tenant
	backups []string
}

// TestMistakes runs seeded sequences of creations, moves and deletions, mixed with restarts, lost
// disks, and roots that are restored from a backup or installed again. Each cluster, deleted or
// not, must keep every acknowledged write.
func TestMistakes(t *testing.T) {
	if testing.Short() {
		t.Skip("restarts all machines several times")
	}
	t.Parallel()
	for seed := *firstSeed; seed < *firstSeed+*sequences; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			m := &mistakes{
				fleet: startFleet(t, 4), rng: rand.New(rand.NewPCG(seed, 0)),
				tenants: make(map[string]*tenant),
			}
			m.newTenant()
			for step := range *steps {
				t.Log(m.act())
				m.check(step)
			}
			for _, cluster := range m.names(true) {
				m.undelete(cluster)
				m.tenants[cluster].deleted = false
			}
			m.settle()
			m.check(*steps)
		})
	}
}

func (m *mistakes) names(deleted bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.tenants)), func(name string) bool {
		return m.tenants[name].deleted != deleted
	})
}

func (m *mistakes) newTenant() string {
	cluster := fmt.Sprint("c", len(m.tenants))
	m.tenants[cluster] = &tenant{port: m.create(m.request(cluster)), keys: map[string]string{}}
	return "create " + cluster
}

func (m *mistakes) settle() {
	for _, cluster := range m.names(false) {
		m.await(cluster, clusterspb.StateHealthy)
	}
}

// act performs one action and describes it. A move does not wait, so later actions interrupt it.
func (m *mistakes) act() string {
	live, gone, machine := m.names(false), m.names(true), 1+m.rng.IntN(4)
	switch n := m.rng.IntN(10); {
	case len(live) == 0 || n == 0:
		return m.newTenant()
	case n <= 2:
		cluster, order := live[m.rng.IntN(len(live))], m.rng.Perm(4)
		to := []string{name(order[0] + 1), name(order[1] + 1), name(order[2] + 1)}
		m.move(cluster, to...)
		return fmt.Sprint("move ", cluster, " to ", to)
	case n == 3:
		cluster := live[m.rng.IntN(len(live))]
		m.delete(&clusterspb.ClusterDeleteRequest{Name: cluster})
		m.await(cluster, clusterspb.StateDeleted)
		m.tenants[cluster].deleted = true
		return "delete " + cluster
	case n == 4 && len(gone) > 0:
		m.undelete(gone[0])
		m.tenants[gone[0]].deleted = false
		return "undelete " + gone[0]
	case n <= 5:
		m.awaitLevel()
		m.awaitCanStop(machine)
		m.stopAndCheck(machine)
		m.must(os.RemoveAll(filepath.Join(m.dataDir(machine), "clusters")))
		m.start(machine)
		m.awaitReady(machine)
		return "lose the clusters of " + name(machine)
	case n <= 6:
		if m.obstacles(m.t.Context(), machine) == nil {
			m.stopAndCheck(machine)
		} else {
			m.stop(machine) // a mistake that may cost a quorum, but no data
		}
		m.start(machine)
		m.awaitReady(machine)
		return "restart " + name(machine)
	}
	m.stopAll()
	defer m.startAll()
	if len(m.backups) == 0 || m.rng.IntN(3) == 0 {
		m.backups = append(m.backups, fmt.Sprint("-backup", len(m.backups)))
		m.saveRoot(m.backups[len(m.backups)-1])
		return "back up the root"
	}
	label := append(m.backups, "")[m.rng.IntN(len(m.backups)+1)]
	m.replaceRoot(label)
	return fmt.Sprintf("replace the root with %q", label)
}

// stopAndCheck stops a machine that was just reported safe to stop. Without it, every store must
// accept writes and have all its keys.
func (m *mistakes) stopAndCheck(machine int) {
	m.stop(machine)
	m.put(clientPort, "probe", "")
	for _, cluster := range m.names(false) {
		t := m.tenants[cluster]
		m.put(t.port, "probe", "")
		for key, value := range t.keys {
			m.expect(t.port, key, value)
		}
	}
}

// check reads all earlier writes of the live clusters, and adds one to each.
func (m *mistakes) check(step int) {
	for _, cluster := range m.names(false) {
		t, via := m.tenants[cluster], 1+m.rng.IntN(4)
		for key, value := range t.keys {
			m.expect(t.port, key, value, via)
		}
		key := fmt.Sprint("step", step)
		m.put(t.port, key, cluster, via)
		t.keys[key] = cluster
	}
}
