package drills

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simos"
)

// linkProcedures need the simulated network, and three voters. Only a story by name runs them.
var linkProcedures = []procedure{
	{name: "faulty-links", run: faultyLinks},
	{name: "lossy-tenant-leader", run: lossyTenantLeader},
	{name: "busy-machines", run: busyMachines},
}

// maxLinkOutage is how long the faulty links of one member may keep the others from writing.
const maxLinkOutage = 10 * time.Second

// startAdvice matches a remedy that starts members.
var startAdvice = regexp.MustCompile(`"remedy": ?"start |restore or start`)

// faultyLinks gives the leader and a follower each kind of link that works only in part.
func faultyLinks(d *drill) {
	d.install()
	for _, c := range []struct {
		code health.Code
		link func(own, peer *simos.Machine) simos.Link
	}{
		{health.OneWayLink, func(own, _ *simos.Machine) simos.Link {
			return simos.Link{Firewalled: own}
		}},
		{health.OneWayLink, func(_, peer *simos.Machine) simos.Link {
			return simos.Link{Firewalled: peer}
		}},
		{health.LargePacketsLost, smallMTU},
	} {
		for _, role := range []string{"leader", "leader with clients", "follower"} {
			m := d.Leader()
			if role == "follower" {
				m = d.Others(m)[0]
			}
			repair := d.setLinks(m, c.link)
			if role == "leader with clients" { // its log gets an entry that it cannot replicate
				_ = d.putLarge(d.connect(d.root.admin, m.ClientURL()))
			}
			d.checkWritesResume(d.root, d.Others(m)[0])
			d.awaitLinkFinding(c.code, true)
			repair()
			d.awaitLinkFinding(c.code, false)
			d.awaitHealthy()
		}
	}

	// Nothing fails while the old connections last, so this is only a warning.
	m := d.Members[0]
	repair := d.setLinks(m, func(own, _ *simos.Machine) simos.Link {
		return simos.Link{Firewalled: own, Stateful: true}
	})
	if out, err := d.try(d.at(d.root, "status", "--can-stop="+m.Name)...); err == nil {
		d.T.Fatalf("%s could not return from a restart, but status prints: %s", m.Name, out)
	}
	d.awaitLinkFinding(health.PeerPortClosed, true)
	d.admin("status")
	repair()
	d.canStop(m)
}

// lossyTenantLeader lowers the MTU of each machine in turn, and so of the one that leads a tenant.
func lossyTenantLeader(d *drill) {
	d.install()
	for _, m := range d.Members {
		repair := d.setLinks(m, smallMTU)
		d.checkWritesResume(d.tenants()[0], d.Others(m)[0])
		repair()
		d.awaitHealthy()
	}
}

func smallMTU(_, _ *simos.Machine) simos.Link { return simos.Link{MTU: 1400} }

// setLinks changes the links between a member and its peers until repair is called.
func (d *drill) setLinks(
	m *harness.Member, link func(own, peer *simos.Machine) simos.Link,
) (repair func()) {
	d.transcript.Println("FAULT on the links of", m.Name)
	own := d.machine(m)
	for _, peer := range d.Others(m) {
		d.world.SetLink(own, d.machine(peer), link(own, d.machine(peer)))
	}
	return func() {
		for _, peer := range d.Others(m) {
			d.world.SetLink(own, d.machine(peer), simos.Link{})
		}
	}
}

// checkWritesResume writes large values for longer than it takes connections to time out.
func (d *drill) checkWritesResume(s *store, via *harness.Member) {
	client := d.connect(s.admin, d.endpoint(s, via))
	acknowledged := time.Now()
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); {
		err := d.putLarge(client)
		if time.Since(acknowledged) > maxLinkOutage {
			d.T.Fatalf("%s has accepted no write for %v: %v", via.Name, maxLinkOutage, err)
		}
		if err == nil {
			acknowledged = time.Now()
		}
		wait.For(d.Ctx, time.Second/4)
	}
}

func (d *drill) putLarge(client *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(d.Ctx, time.Second)
	defer cancel()
	_, err := client.Put(ctx, loadPrefix+"large", randomValue(4<<10))
	return err
}

// awaitLinkFinding waits until status has a code, or lacks it. Every member is running.
func (d *drill) awaitLinkFinding(code health.Code, want bool) {
	d.await(fmt.Sprint("status has ", code, ": ", want), func(context.Context) error {
		out, _ := d.try(d.at(d.root, "status", "-o=json")...)
		if strings.Contains(out, string(code)) != want {
			return errors.New(out)
		}
		if want && startAdvice.MatchString(out) {
			d.T.Fatalf("status advises starting a member that is running: %s", out)
		}
		return nil
	})
}

// linkWarning matches what a member logs whenever it finds a problem with a link.
var linkWarning = regexp.MustCompile(`.*(large packets|new connections to it|clock differs).*`)

// busyMachines starves, restarts and delays members. None of that is a fault of a link.
func busyMachines(d *drill) {
	d.install()
	for _, m := range d.Members {
		m.MarkLog()
	}
	d.setLinks(d.Members[0], func(_, _ *simos.Machine) simos.Link {
		return simos.Link{Delay: 100 * time.Millisecond}
	})
	for range 60 {
		m := oneOf(d.Members...)
		switch rand.N(10) {
		case 0:
			d.crash(m)
			wait.For(d.Ctx, rand.N(20*time.Second))
			d.boot(m)
		default:
			d.machine(m).Signal(syscall.SIGSTOP)
			wait.For(d.Ctx, rand.N(rand.N(15*time.Second)+1))
			d.machine(m).Signal(syscall.SIGCONT)
		}
		wait.For(d.Ctx, rand.N(rand.N(5*time.Second)+1))
		for _, m := range d.Members {
			if line := linkWarning.FindString(m.Logged()); line != "" {
				d.T.Fatalf("%s blames the network: %s", m.Name, line)
			}
			m.MarkLog()
		}
	}
	d.awaitHealthy()
}
