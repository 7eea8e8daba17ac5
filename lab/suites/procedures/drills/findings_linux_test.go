package drills

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestFindings covers the findings that need real processes, another release or etcd. Each case
// causes the condition, sees it in every view, follows the remedy, and sees it clear. The other
// findings are tested in internal/feature/logical.
func TestFindings(t *testing.T) {
	if testing.Short() || *selection != "" {
		t.Skip("runs only with all drills")
	}
	env := newEnvironment(t)
	for name, c := range map[string]struct {
		voters int
		run    func(*drill)
	}{
		"upgrade":     {3, findingsOfAnUpgrade},
		"migration":   {3, findingsOfAMigration},
		"rehearsal":   {1, findingsOfARehearsal},
		"restore":     {3, findingsOfAnUnfinishedRestore},
		"descriptors": {1, findingsOfManyConnections},
		"endpoints":   {3, findingsOfEndpoints},
		"waiting":     {3, findingsOfAWaitingMember},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDrill(t, env, installation{name, topology{c.voters, 0}, 0})
			d.KeepDir = false
			c.run(d)
			d.awaitHealthy()
		})
	}
}

// shows waits until all views have the codes, applies a remedy, and waits until none has them.
func (d *drill) shows(remedy func(), codes ...health.Code) {
	d.awaitViews(true, true, codes)
	remedy()
	d.awaitViews(false, false, codes)
}

// clientShows is like shows, for the findings that a client makes about its own connections. The
// members cannot see those.
func (d *drill) clientShows(remedy func(), codes ...health.Code) {
	d.awaitViews(true, false, codes)
	remedy()
	d.awaitViews(false, false, codes)
}

func (d *drill) awaitViews(inStatus, inMembers bool, codes []health.Code) {
	d.await(fmt.Sprint("status has ", codes, ": ", inStatus), func(context.Context) error {
		status := slices.Clip(d.at(d.root, "status", "--timeout=2s"))
		text, err := d.execute(append(status, "--bundle="+d.path("bundle.json"))...)
		rows, _ := d.try(append(status, "-o=json")...) // it fails for most findings
		bundle, _ := os.ReadFile(d.path("bundle.json"))
		console, consoleErr := d.Members[0].Get(d.Ctx, "/console/v1/cluster")
		metrics, metricsErr := d.Members[0].Get(d.Ctx, "/metrics?name[]=kvorum_health_finding")
		err = errors.Join(err, consoleErr, metricsErr)
		for _, code := range codes {
			check := func(view, output string, want bool) {
				if strings.Contains(output, string(code)) != want {
					err = errors.Join(err, fmt.Errorf("%s in %s: %t", code, view, !want))
				}
			}
			check("status", text.Stderr, inStatus)
			check("its JSON", rows, inStatus)
			check("the bundle", string(bundle), inStatus)
			check("the console", console, inMembers)
			check("the metrics", metrics, inMembers)
		}
		return err
	})
}

func findingsOfAnUpgrade(d *drill) {
	old := d.Members[2]
	old.Program[0] = harness.Release(d.T, previousRelease)
	d.root = d.newStore("root", "", "root")
	d.start(d.Members...)
	d.shows(func() { d.upgrade(old, d.binary, "serve") }, health.MixedVersions)
}

func (d *drill) upgrade(m *harness.Member, program ...string) {
	d.canStop(m)
	d.stop(m)
	m.Program = program
	d.start(m)
}

func findingsOfAMigration(d *drill) {
	d.root = d.newStore("root", "", "root")
	for _, m := range d.Members {
		m.Program = []string{harness.Program(d.T, "3.7")}
	}
	d.Start(d.Members...)
	d.upgrade(d.Members[0], d.binary, "etcd")
	d.shows(func() {
		check := d.printed(d.awaitAdvice(d.root, "kvorum migrate"), "kvorum migrate")
		for _, m := range d.Members[1:] {
			d.awaitCommand(d.at(d.root, check...)...)
			d.upgrade(m, d.binary, "etcd")
		}
	}, health.Migrating)
}

func findingsOfARehearsal(d *drill) {
	d.install()
	d.saveRoot(d.path("backup.db"))
	restore := []string{"snapshot", "restore", d.path("backup.db"), bumpRevision}
	d.lose(d.Members...)
	d.restoreAll(append(restore, "--rehearsal")...)
	d.shows(func() {
		d.vacate()
		d.restoreAll(restore...)
	}, health.Rehearsal)
}

// findingsOfAnUnfinishedRestore leaves one member running with the old cluster's data.
func findingsOfAnUnfinishedRestore(d *drill) {
	d.install()
	d.saveRoot(d.path("backup.db"))
	restore := func(members ...*harness.Member) {
		d.setAside(members)
		for _, m := range members {
			m.Flags = append(m.Flags, "--election-timeout=4000") // it waits for 60 of these
			d.run("snapshot", "restore", d.path("backup.db"), bumpRevision, "--name="+m.Name,
				"--data-dir="+m.Dir, "--initial-cluster-token=restored-1",
				"--initial-cluster="+harness.InitialCluster(d.Members...))
		}
		d.boot(members...)
	}
	restore(d.Members[:2]...)
	d.shows(func() {
		for _, m := range d.Members {
			d.await(m.Name+" reports the cause", func(context.Context) error {
				// The first endpoint selects the cluster.
				endpoints := append([]string{m.ClientURL()}, d.endpoints(d.root)...)
				out, _ := d.execute("status", "--endpoints="+strings.Join(endpoints, ","))
				if !strings.Contains(out.Stderr, "restore the same backup") ||
					strings.Count(out.Stderr, "separate_clusters") > 1 ||
					strings.Contains(out.Stderr, "firewall") {
					return errors.New(out.Stderr)
				}
				return nil
			})
		}
		d.await("conflict reports the restored members", func(context.Context) error {
			out, _ := d.execute("conflict", "--endpoints="+d.Members[2].ClientURL())
			if !strings.Contains(out.Stdout, "partial restore") {
				return errors.New(out.Stdout + out.Stderr)
			}
			return nil
		})
		d.awaitViews(true, true, []health.Code{health.Waiting}) // all this precedes the election
		restore(d.Members[2])
	}, health.ForeignPeer)
}

func findingsOfManyConnections(d *drill) {
	m := d.Members[0]
	m.Prefix = []string{"prlimit", "--nofile=1000"}
	d.install()
	var conns []net.Conn
	for i := range 620 { // from several hosts, because each has only a share
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+i%100))}}
		conn, err := dialer.Dial("tcp", m.Client)
		d.must(err)
		_, err = fmt.Fprint(conn, "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
		d.must(err)
		conns = append(conns, conn)
	}
	d.shows(func() {
		for _, conn := range conns {
			d.must(conn.Close())
		}
	}, health.DescriptorsLow)
}

func findingsOfEndpoints(d *drill) {
	d.install()
	members, stranger, last := d.Others(), d.newMachine(), d.Members[2]
	correctEndpoints := func() { d.Members = members }
	d.start(stranger)
	d.Members = append(d.Others(), stranger)
	d.clientShows(correctEndpoints, health.SeparateClusters)
	d.stop(stranger)
	d.Members = append(d.Others(), stranger)
	d.clientShows(correctEndpoints, health.EndpointDown)

	advertise := func(url string) {
		d.stop(last)
		last.Flags = append(last.Flags, "--advertise-client-urls="+url)
		d.start(last)
	}
	advertise(stranger.ClientURL())
	d.Members = members[:1]
	d.clientShows(func() { advertise(last.ClientURL()) }, health.BadEndpoint)
}

// findingsOfAWaitingMember starts a member without its volume, while it cannot be replaced.
func findingsOfAWaitingMember(d *drill) {
	d.features |= autopilot
	d.install()
	m := d.Members[2]
	d.stop(d.Members[1:]...)
	mount := d.saveImage(disk(m))
	d.Wipe(m)
	d.boot(m)
	d.clientShows(func() {
		d.awaitViews(true, true, []health.Code{health.QuorumLost})
		d.await("status and /readyz give the same reason", func(ctx context.Context) error {
			reason, _ := m.Get(ctx, "/readyz")
			reason, _, _ = strings.Cut(reason, `"kvorum `) // only status completes the command
			out, _ := d.execute(d.at(d.root, "status")...)
			if n := strings.Count(out.Stdout+out.Stderr, strings.TrimSpace(reason)); n != 1 {
				return fmt.Errorf("status prints %q %d times: %v", reason, n, out)
			}
			return nil
		})
		d.stop(m)
		mount()
		d.start(d.Members[1:]...)
	}, health.Waiting)
}
