package robustness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/replica/group"
)

var must = harness.Must

// commonFlags shorten elections, and allow membership changes directly after a restart.
var commonFlags = []string{
	"--heartbeat-interval=30", "--election-timeout=300", "--strict-reconfig-check=false",
	"--watch-progress-notify-interval=100ms",
}

// setup describes the cluster of a scenario.
type setup struct {
	size    int
	witness bool
	// logical directs the traffic to a logical cluster with three members. size counts machines.
	logical bool
	// archive enables continuous backup, which keeps the entries that all members have discarded.
	archive bool
	// network gives each member a network namespace, and volumes a disk whose power can be cut.
	network, volumes bool
	// from, if set, returns the program that the members run at first, instead of this build.
	from  func(*testing.T) []string
	flags []string
}

// run is one run of a scenario: the cluster, and what its faults and its validation need.
type run struct {
	*harness.Cluster
	setup
	rng      *rand.Rand
	kvorum   string
	links    *faults.Switch
	disks    map[*member]*faults.Volume
	recorder *recorder
	// voters is the initial membership.
	voters []group.MemberID
}

// The requests of a member's own client are not part of the history, so they never change keys.
type member = harness.Member

func (s setup) start(t *testing.T, kvorum string) *run {
	r := &run{setup: s, kvorum: kvorum, disks: map[*member]*faults.Volume{}}
	cfg := harness.Config{
		Size: s.size, Program: []string{kvorum, "serve"}, SeparateHosts: s.logical,
		Flags: slices.Concat(commonFlags, s.flags), Args: r.args,
	}
	if s.from != nil {
		cfg.Program = s.from(t)
	}
	if s.network {
		r.links = faults.MustSwitch(t, s.size, 0)
		cfg.Network = r.links
	}
	r.Cluster = harness.NewCluster(t, cfg)
	if s.witness {
		must(t, os.Mkdir(r.witnessDir(), 0o700))
	}
	for _, m := range r.Members {
		if s.network { // etcd's traffic can reach a Unix socket from outside the namespace
			m.Via, m.Dial = "unix://"+filepath.Join(r.Dir, m.Name+".socket"), nil
			m.Flags = append(m.Flags, "--listen-client-urls="+m.Via)
		}
		if s.volumes {
			r.disks[m] = faults.MustVolume(r.Cluster, m.Dir, "")
		}
	}
	r.Start(r.Members...)
	if s.logical {
		r.createLogical()
	}
	r.recordVoters()
	if s.witness {
		r.AwaitMetric("kvorum_witness_voting", 1)
	}
	return r
}

func (r *run) args(m *member) []string {
	args := m.EtcdArgs()
	if r.witness {
		args = append(args, "--witness="+r.witnessDir())
	}
	if r.archive {
		args = append(args, "--archive="+r.archiveDir())
	}
	return args
}

func (r *run) witnessDir() string { return filepath.Join(r.Dir, "witness") }
func (r *run) archiveDir() string { return filepath.Join(r.Dir, "archive") }

func (r *run) recordVoters() {
	r.Until("the members are listed", func(ctx context.Context) error {
		list, err := r.Members[0].Etcd().MemberList(ctx)
		if err != nil {
			return err
		}
		r.voters = nil
		for _, m := range list.Members {
			if id := group.MemberID(m.ID); !id.IsWitness() {
				r.voters = append(r.voters, id)
			}
		}
		slices.Sort(r.voters)
		return nil
	})
}

// awaitWrites waits until the traffic has created n more revisions, as read through m.
func (r *run) awaitWrites(m *member, n int64) {
	r.T.Helper()
	want := m.Header().Revision + n
	r.Until("the traffic makes progress", func(context.Context) error {
		if got := m.Header().Revision; got < want {
			return fmt.Errorf("the revision is %d, expected %d", got, want)
		}
		return nil
	})
}
