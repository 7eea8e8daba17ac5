package autopilot

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/lab/harness"
)

// patience limits every wait. It only ends a test that would otherwise hang.
const patience = 60 * time.Second

type member = harness.Member

// newCluster configures the members a, b and so on, with as few flags as the manual uses.
func newCluster(t *testing.T, size int, tls harness.Security, flags ...string) *harness.Cluster {
	c := harness.NewCluster(t, harness.Config{
		Size: size, Security: tls, Flags: flags, MayExit: true, // healthy reports an exit
		Poll: harness.Poll{Timeout: patience, Interval: 100 * time.Millisecond},
		Args: func(m *member) []string {
			return slices.DeleteFunc(append(m.EtcdArgs(), "--autopilot", "--stop-with-stdin"),
				func(arg string) bool { return strings.Contains(arg, "-advertise-") })
		},
	})
	for i, m := range c.Members {
		m.Name, m.StopWithStdin = string(rune('a'+i)), true
	}
	return c
}

func start(m *member, flags ...string) { must(m.Cluster.T, m.Start(flags...)) }

func startAll(c *harness.Cluster) {
	for _, m := range c.Members {
		start(m)
	}
	awaitHealthy(c)
}

// connect returns Kvorum's own client for the members.
func connect(members ...*member) *client.Client {
	c := members[0].Cluster
	cfg := client.Config{TLS: c.TLS, User: c.User, Password: c.Password}
	for _, m := range members {
		cfg.Endpoints = append(cfg.Endpoints, m.Endpoint())
	}
	conn, err := client.Open(cfg)
	must(c.T, err)
	c.T.Cleanup(func() { _ = conn.Close() })
	return conn
}

// view is the part of /console/v1/cluster that the tests check.
type view struct {
	Members []struct {
		ID, Name, Role string
		Learner        bool
	}
	Alarms    []struct{ Alarm string }
	Autopilot struct {
		QuotaBytes int64 `json:"quota_bytes"`
		Actions    []struct{ Action, Summary, Reason string }
		Blocked    []struct{ Name, Reason string }
	}
}

func (v view) idOf(name string) string {
	for _, m := range v.Members {
		if m.Name == name {
			return m.ID
		}
	}
	return ""
}

func viewOf(m *member) (v view, err error) {
	err = m.GetJSON(m.Cluster.Ctx, "/console/v1/cluster", &v)
	return v, err
}

// actions returns the member's count of autopilot's actions of one kind.
func actions(m *member, kind string) int {
	n, err := m.Metric(m.Cluster.Ctx, `kvorum_autopilot_actions_total{action="`+kind+`"}`)
	must(m.Cluster.T, err)
	return int(n)
}

// healthy returns the cluster's view if every process is a ready voter and autopilot has started.
func healthy(c *harness.Cluster) (v view, err error) {
	for _, m := range c.Members {
		if !m.Running() {
			c.T.Fatalf("member %s has exited", m.Name)
		}
		if _, err := m.Get(c.Ctx, "/readyz"); err != nil {
			return v, err
		}
		if v, err = viewOf(m); err != nil {
			return v, err
		}
		for _, row := range v.Members {
			if row.Learner || row.Role == "unknown" || len(v.Members) != len(c.Members) ||
				len(v.Alarms)+len(v.Autopilot.Blocked) > 0 {
				return v, fmt.Errorf("member %s reports %+v, %v, %v", m.Name, v.Members, v.Alarms,
					v.Autopilot.Blocked)
			}
		}
	}
	return v, nil
}

func awaitHealthy(c *harness.Cluster) (v view) {
	c.T.Helper()
	eventually(c.T, func() (err error) {
		v, err = healthy(c)
		return err
	})
	return v
}

// awaitReplaced waits until the member runs under an ID other than old, and has recorded that.
func awaitReplaced(m *member, old string) (v view) {
	m.Cluster.T.Helper()
	eventually(m.Cluster.T, func() (err error) {
		if v, err = healthy(m.Cluster); err != nil {
			return err
		}
		for _, a := range v.Autopilot.Actions {
			if id := v.idOf(m.Name); id != old && a.Action == "rejoin" &&
				strings.Contains(a.Summary, "("+id+")") {
				return nil
			}
		}
		return fmt.Errorf("member %s (%s) has not been replaced", m.Name, old)
	})
	return v
}

// eventually retries check until it succeeds.
func eventually(t testing.TB, check func() error) {
	t.Helper()
	poll := harness.Poll{Timeout: patience, Interval: 100 * time.Millisecond}
	must(t, poll.Until(t.Context(), t.Name(), func(context.Context) error { return check() }))
}

var must = harness.Must
