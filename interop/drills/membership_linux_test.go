package drills

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/interop/harness"
)

// newDisks follows disaster-recovery.md#replace-a-failed-member on one machine after another. An
// installation that cannot spare a machine must refuse the first step.
func newDisks(d *drill) {
	d.ballastBytes = 3 * transferBytesPerSecond
	d.install()
	d.startClients()
	for _, m := range slices.Backward(d.Members) {
		if !d.stopIfSafe(m) {
			return
		}
		if d.Wipe(m); d.has(autopilot) {
			d.start(m)
		} else {
			d.replaceManually(m)
		}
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

// replaceManually follows disaster-recovery.md#replace-a-member-manually for an empty machine.
func (d *drill) replaceManually(m *harness.Member) {
	healthy := d.Others(m)[0]
	if isLearner(m) { // as in the help of "member replace"
		d.admin("member", "remove", m.Name)
		d.join(m, healthy.ClientURL())
		return
	}
	done := d.begin(d.at(d.root, "member", "replace", m.Name, m.PeerURL())...)
	d.await("the new member is added", func(ctx context.Context) error {
		if len(done) > 0 {
			d.T.Fatalf("member replace did not wait for the new member: %v", <-done)
		}
		list, err := d.root.client.MemberList(ctx)
		if err == nil && len(list.Members) == len(d.Members) {
			return errors.New("the member list is unchanged")
		}
		return err
	})
	d.join(m, healthy.PeerURL())
	d.finish(done)
}

// addAndRemoveMachine follows clustering.md#add-a-member and removes the first machine, or follows
// kubernetes.md#scale up and down.
func addAndRemoveMachine(d *drill) {
	d.install()
	d.startClients()
	added, removed := d.newMachine(), d.Members[0]
	d.setMembers(append(d.Others(), added)...)
	d.replicas.Add(1)
	d.join(added, removed.ClientURL())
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
		d.admin("cluster", "drain", removed.Name)
	}
	d.setMembers(d.Others(removed)...)
	if d.replicas.Add(-1); !d.has(pods) {
		// As in etcd, the added member counts only after 5 s. The error advises a retry.
		d.awaitCommand(d.at(d.root, "member", "remove", removed.Name)...)
	}
	d.stop(removed)
}

// newAddresses follows clustering.md#move-a-member for every machine.
func newAddresses(d *drill) {
	d.install()
	d.startClients()
	d.restartEach(func(m *harness.Member) {
		next := d.newMachine()
		m.Client, m.Peer = next.Client, next.Peer
		d.setMembers(d.Members...)
	})
	d.awaitHealthy()
	list := d.admin("member", "list")
	for _, m := range d.Members {
		if !strings.Contains(list, m.PeerURL()) || !strings.Contains(list, m.ClientURL()) {
			d.T.Fatalf("the member list lacks the new URLs of %s:\n%s", m.Name, list)
		}
	}
}
