package drills

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/lab/harness"
)

// newDisks follows recovery/replace-member.md on one machine after another. An installation that
// cannot spare a machine must refuse the first step.
func newDisks(d *drill) {
	d.ballastBytes = 3 * transferBytesPerSecond
	d.install()
	d.startClients()
	for _, m := range slices.Backward(d.Members) {
		if !d.stopIfSafe(m) {
			return
		}
		d.Wipe(m)
		d.replace(m)
	}
}

// replace starts an empty machine in the place of a member.
func (d *drill) replace(m *harness.Member) {
	if d.has(autopilot) {
		d.start(m)
	} else {
		d.replaceManually(m)
	}
}

// replaceMachine gives a lost machine a successor at another address.
func replaceMachine(d *drill) {
	d.install()
	old, next := d.Members[0], d.newMachine()
	d.lose(old)
	next.Name = old.Name
	d.setMembers(append(d.Others(old), next)...)
	d.awaitWritable()
	d.startClients()
	d.replaceManually(next)
}

// replaceManually follows recovery/replace-member.md#replace-a-member-manually for an empty
// machine.
func (d *drill) replaceManually(m *harness.Member) {
	if isLearner(m) { // as in the help of "member replace"
		d.admin("member", "remove", m.Name)
		d.join(m, d.Others(m)[0].ClientURL())
		return
	}
	out, done := d.beginUntil("kvorum serve",
		d.at(d.root, "member", "replace", m.Name, m.PeerURL())...)
	d.startAsPrinted(m, out)
	d.finish(done)
}

// startAsPrinted starts a new member with the settings of the others, and with the flags that
// "member add" or "member replace" has printed. The arguments of a pod cannot be changed.
func (d *drill) startAsPrinted(m *harness.Member, output string) {
	if !d.has(pods) {
		output = strings.ReplaceAll(output, "HOST:2379", m.Client)
		m.Flags = append(m.Flags, d.printed(output, "kvorum serve")[1:]...)
	}
	d.boot(m)
	d.await(m.Name+" has caught up", m.Ready) // /readyz would also wait for a CORRUPT alarm
}

// replaceLeader follows clustering.md#replace-or-remove-a-member for the running leader, to which
// the clients stay connected.
func replaceLeader(d *drill) {
	d.install()
	d.startClients()
	old, next := d.Leader(), d.newMachine()
	next.Name = old.Name
	d.retire(old)
	d.setMembers(append(d.Others(), next)...)
	d.replaceManually(next)
	d.awaitRemoval(old)
}

// awaitRemoval waits until a removed member has exited, and only then drops it from the endpoints.
func (d *drill) awaitRemoval(m *harness.Member) {
	d.await(m.Name+" has exited", func(context.Context) error {
		if m.Running() || m.AwaitExit() != 0 && !d.disturbedSince(d.root.loadBegan) {
			return errors.New(m.LastLine())
		}
		return nil
	})
	d.stop(m)
	d.awaitClients("after the removal of " + m.Name)
	d.setMembers(d.Others(m)...)
}

// addAndRemoveMachine follows clustering.md#add-a-member and removes the first machine, or follows
// kubernetes.md#scale up and down.
func addAndRemoveMachine(d *drill) {
	d.install()
	d.startClients()
	added, removed := d.newMachine(), d.Members[0]
	d.setMembers(append(d.Others(), added)...)
	d.replicas.Add(1)
	if d.has(secured) && !d.has(pods) { // this keeps root's password off the new machine
		add := d.at(d.root, "member", "add", added.Name, "--peer-urls="+added.PeerURL())
		flags := d.awaitCommand(add...) // as in etcd, peers count only after 5 s
		if flags == "" {                // the response was lost
			release := d.holdFaults()
			d.awaitCommand(d.at(d.root, "member", "remove", added.PeerURL())...)
			flags = d.awaitCommand(add...)
			release()
		}
		d.startAsPrinted(added, flags)
	} else {
		d.join(added, removed.ClientURL())
	}
	d.await(added.Name+" is a follower", func(ctx context.Context) error {
		status, err := added.Status(ctx)
		if err == nil && status.IsLearner {
			return errors.New("it is a learner")
		}
		return err
	})
	d.awaitHealthy()
	if d.has(pods) {
		removed = added
	}
	if d.has(logical) {
		to := []string{added.Name}
		for _, m := range d.Members[1:d.voters] {
			to = append(to, m.Name)
		}
		d.admin("cluster", "move", "shop", "--to="+strings.Join(to, ","))
		if !d.has(pods) { // a scale-down drains its pods
			d.admin("cluster", "drain", removed.Name)
		}
	}
	if d.retire(removed); d.has(pods) && !d.redundant() {
		defer d.holdFaults()() // the manual forbids a scale-down without a quorum
	}
	if d.replicas.Add(-1); d.has(pods) {
		d.stop(removed)
	} else {
		// As in etcd, the added member counts only after 5 s. The error advises a retry.
		d.awaitCommand(d.at(d.root, "member", "remove", removed.Name)...)
	}
	d.awaitRemoval(removed)
}

// newAddresses follows clustering.md#move-a-member for every machine.
func newAddresses(d *drill) {
	d.install()
	d.startClients()
	for _, m := range d.Members {
		if isLearner(m) { // it may have missed every other move, and must know one current address
			d.awaitRoot(m)
		}
		d.restart(m, func(m *harness.Member) {
			next := d.newMachine()
			m.Client, m.Peer = next.Client, next.Peer
			d.setMembers(d.Members...)
		})
	}
	d.awaitHealthy()
	for _, m := range d.Members {
		d.UntilTrue("the member list has the new URLs of "+m.Name, func() bool {
			list := d.admin("member", "list")
			return strings.Contains(list, m.PeerURL()) && strings.Contains(list, m.ClientURL())
		})
	}
}

// returnToNewLeader restarts a member that has missed the addition of the current leader.
func returnToNewLeader(d *drill) {
	d.install()
	absent, added := d.Members[0], d.newMachine()
	d.stopIfSafe(absent)
	old := d.Members[1]
	added.Name = old.Name
	d.setMembers(append(d.Others(), added)...)
	d.retire(old)
	d.replaceManually(added)
	d.setMembers(d.Others(old)...)
	d.awaitCommand(d.at(d.root, "leader", "transfer", added.Name)...)
	d.start(absent)
	d.awaitHealthy()
	d.stop(old)
}

// demoteMember takes a member's vote away and gives it back, as raftadmin.md does.
func demoteMember(d *drill) {
	d.install()
	m := oneOf(d.voting()...)
	call := func(args ...string) string {
		return d.awaitCommand(append([]string{"raftadmin", "--leader",
			strings.Join(d.endpoints(d.root), ",")}, args...)...)
	}
	for _, method := range strings.Fields("state barrier verify_leader leadership_transfer") {
		call(method)
	}
	call("demote_voter", m.Name)
	if list := call("get_configuration"); strings.Count(list, "NONVOTER") != d.learners+1 {
		d.T.Fatalf("%s still votes:\n%s", m.Name, list)
	}
	d.writeToAll()
	call("snapshot")
	call("add_voter", m.Name, m.PeerURL())
}

// discoverCluster uses the cluster as the discovery service of a new one, which has generated
// certificates for its peers.
func discoverCluster(d *drill) {
	d.install()
	d.put(d.root, "/_etcd/registry/new/_config/size", "2")
	pair := []*harness.Member{d.newMachine(), d.newMachine()}
	for i, m := range pair {
		m.Command = []string{
			d.binary, "serve", fmt.Sprint("--name=", i), "--data-dir=" + m.Dir, "--peer-auto-tls",
			"--listen-client-urls=" + m.ClientURL(), "--listen-peer-urls=https://" + m.Peer,
			"--initial-advertise-peer-urls=https://" + m.Peer, "--discovery-token=new",
			"--discovery-endpoints=" + strings.Join(d.endpoints(d.root), ","),
		}
		d.bootGuest(m)
	}
	d.awaitCommand("put", "key", "found", "--endpoints="+pair[0].Client)
	d.awaitCommand("get", "key", "--endpoints="+pair[1].Client)
	d.stop(pair...)
	d.admin("del", "--prefix", "/_etcd/")
}
