package host_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
)

func TestLeaderReportsADeadFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newJournals(t, journal.inMemory)
		g.runAll(journal{}, "a", "b", "c")
		g.network.Crash("c")
		g.propose("a", "x")
		g.settle()
		synctest.Wait() // the members' timers fire at the same instant
		a, all := g.members["a"], g.members["a"].Progress(within(t))
		if len(all) != 2 || g.members["b"].Progress(within(t)) != nil {
			t.Fatalf("the leader reports %+v", all)
		}
		for _, p := range all {
			dead, silent := p.Name == "c", time.Since(p.LastContact)
			if p.Active == dead || p.Lag > 0 != dead || silent >= 5*time.Second != dead ||
				silent > time.Minute {
				t.Errorf("%+v", p)
			}
		}
		families, err := a.Metrics().(prometheus.Gatherer).Gather()
		series := 0
		for _, f := range families {
			if strings.HasPrefix(f.GetName(), "kvorum_host_peer_") {
				series += len(f.Metric)
			}
		}
		if series != 6 {
			t.Errorf("%d series for the peers, %v", series, err)
		}
		resp, err := raftadminpb.NewRaftAdminClient(g.grpcConn("passthrough:///a:1")).Stats(
			within(t), &raftadminpb.StatsRequest{})
		if got := resp.GetStats()["peer_c"]; !strings.HasPrefix(got, "active=false") {
			t.Errorf("stats: %q, %v", got, err)
		}
	})
}

func TestDeadLearnersDoNotDelayAJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		var dead atomic.Bool
		cfg := g.network.Config("a", host.Config{
			Bootstrap: true, State: g.state("a"), Logger: g.logger("a"),
		})
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if dead.Load() && strings.HasPrefix(address, "dead") {
				<-ctx.Done() // packets are dropped
			}
			return dial(ctx, address)
		}
		a, err := host.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		join := func(name string, learner bool) {
			m := g.start(name, host.Config{Join: []string{"a:1"}, Learner: learner})
			if err := m.WaitReady(within(t)); err != nil {
				t.Fatal(err)
			}
		}
		join("dead1", true)
		join("dead2", true)
		dead.Store(true)
		g.network.Crash("dead1")
		g.network.Crash("dead2")
		advanceClock(time.Second)
		began := time.Now()
		join("b", false)
		if took := time.Since(began); took > 2*time.Second { // on the fake clock
			t.Errorf("the join took %v", took)
		}
	})
}
