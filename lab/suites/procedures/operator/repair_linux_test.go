package operator

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// repair ends a sequence with the runbooks of disaster-recovery.md, or of
// raft-library-operations.md for a program on package host. All production machines must then form
// one healthy cluster, with the writes of the copy that the operator has chosen.
func (r *runner) repair() {
	r.noteAll("repair")
	r.repairMachines()
	kept, ok := r.oracle.BestCopy()
	if !ok {
		return
	}
	m, writes := kept.machine, kept.committedWrites()
	if r.oracle.mounted[m] != kept {
		r.stop(only(m)&r.oracle.up, true)
		r.mount(m, kept)
	}
	r.start(r.production() &^ r.oracle.up)
	if side := r.sideOf(m); side != r.production() {
		r.stop(r.oracle.up&^side, true)
		if side == 0 || r.sideOf(m) != side {
			r.stop(r.oracle.up, true)
			r.recoverFrom(m)
			side = only(m)
		}
		r.repairAddress(m)
		for _, other := range (r.production() &^ side).list() {
			r.rejoin(other, m)
		}
	}
	r.repairAddress(m)
	r.repairWitness(m)
	r.checkRepaired(m, writes)
}

// repairMachines undoes the mistakes that are outside the data directories.
func (r *runner) repairMachines() {
	r.stop(r.oracle.up&r.staging(), false)
	for _, path := range r.fillers {
		check(os.Remove(path))
	}
	for _, m := range r.production().list() {
		d := r.oracle.mounted[m]
		swapped := len(d.holds) > 0 && d.machine != m
		if swapped || !r.machines[m].Running() {
			r.stop(only(m)&r.oracle.up, true)
		}
		if swapped {
			r.unmount(m)
		}
	}
	if r.hasWitness() && (r.oracle.shareReadOnly || r.share(0) != r.share(1)) {
		r.mountShare(r.production(), r.newAside(""))
		r.oracle.ChangeWitness(EmptyWitness)
	}
}

// sideOf returns the machines that receive a write through m, or none if m accepts no write.
func (r *runner) sideOf(m int) Machines {
	if !r.observe(only(m))[0].Serves {
		return 0
	}
	if side := r.writeKey(m, r.oracle.up); side.has(m) {
		return side
	}
	return 0
}

// recoverFrom makes a machine the only member. All machines are stopped.
func (r *runner) recoverFrom(m int) {
	r.oracle.Grow()
	var flags []string
	if r.Host {
		// An earlier recovery may have fenced the witness. Its cluster is given up.
		r.mountShare(r.production(), r.newAside(""))
		if r.bucket != nil {
			r.bucket.Empty()
		}
		flags = []string{"--force-new-cluster"}
	} else {
		// The operator's actions may have made the witness's share unusable.
		args := slices.Concat(
			[]string{"recover", "--yes", "--allow-unfenced", "--from=" + r.dataDir(m)}, r.flags(m))
		err := r.kvorum(r.ctx, m, args...)
		if err != nil && strings.Contains(err.Error(), "--ignore-fence") {
			err = r.kvorum(r.ctx, m, append(args, "--ignore-fence")...)
		}
		mustRepair(err)
	}
	r.startVoter(m, flags...)
}

// repairAddress corrects the peer URL of a member that etcdutl has restored with its default.
func (r *runner) repairAddress(m int) {
	if d, member := r.oracle.mounted[m], r.machines[m]; r.misaddressed[d] {
		mustRepair(r.kvorum(r.ctx, m, "member", "update", member.Name,
			"--peer-urls="+member.PeerURL(), "--endpoints="+member.Client))
		delete(r.misaddressed, d)
	}
}

// rejoin gives up the data of a stopped machine, and adds it to the cluster of another.
func (r *runner) rejoin(m, kept int) {
	r.unmount(m)
	r.oracle.Grow()
	member, target := r.machines[m], r.machines[kept]
	if r.Host {
		member.Flags = nil
		r.startVoter(m)
		return
	}
	var view reading
	r.require(Repairs, only(kept), func() error {
		view = r.observe(only(kept))[0]
		return view.err
	})
	if !slices.Contains(view.names, member.Name) {
		r.startVoter(m, "--join="+target.ClientURL())
		return
	}
	done := make(chan error, 1)
	go func() {
		done <- r.kvorum(r.ctx, kept, "member", "replace", member.Name, member.PeerURL(),
			"--endpoints="+target.Client)
	}()
	r.require(Repairs, only(kept), func() error {
		if len(done) > 0 {
			mustRepair(fmt.Errorf("member replace did not wait for the member: %v", <-done))
		}
		// etcd's member list shows a learner that is promoted automatically as a voter.
		if len(r.observe(only(kept))[0].names) <= len(view.names) {
			return errors.New("member replace has not added a learner")
		}
		return nil
	})
	r.startVoter(m, "--join="+target.PeerURL())
	mustRepair(<-done)
}

// startVoter starts a machine, and waits until it serves as a voter.
func (r *runner) startVoter(m int, flags ...string) {
	r.oracle.Start(only(m))
	check(r.machines[m].Start(flags...))
	r.require(Repairs, only(m), func() error {
		v := r.observe(only(m))[0]
		if v.Serves && v.isLearner {
			return fmt.Errorf("%s is still a learner", only(m))
		}
		return v.err
	})
}

// repairWitness follows the table of states in witness.md.
func (r *runner) repairWitness(m int) {
	if !r.hasWitness() {
		return
	}
	r.require(Repairs, r.production(), func() error {
		for _, member := range r.production().list() {
			w, _ := r.witness(r.ctx, member) // witnessIdle reports a failed request
			if r.oracle.WitnessTouched() || w.State == "missing" || w.State == "invalid" {
				if err := r.replaceWitness(r.ctx, m); err != nil {
					return err
				}
				r.oracle.ReplaceWitness()
				break
			}
		}
		return r.witnessIdle(r.ctx, r.production())
	})
}

func (r *runner) checkRepaired(m int, writes []WriteID) {
	all := r.production()
	r.require(Repairs, all, func() error {
		if side := r.sideOf(m); side != all {
			return fmt.Errorf("a write through %s reaches only %q", only(m), side)
		}
		for _, v := range r.observe(all) {
			lacks := func(w WriteID) bool { return !slices.Contains(v.Writes, w) }
			if v.Members != all || v.voters != r.Size || slices.ContainsFunc(writes, lacks) {
				return fmt.Errorf("expected the writes %v on all voters, got %+v", writes, v)
			}
		}
		return r.status(r.ctx, all)
	})
	mustRepair(r.saveSnapshot(m, filepath.Join(r.newAside(""), "backup")))
	if !r.Host {
		mustRepair(r.kvorum(r.ctx, m, "conflict", "--endpoints="+r.machines[m].Client))
	}
	// The other members must be able to continue without the one whose copy was kept.
	r.oracle.Adopt(all)
	r.stop(only(m), false)
}

func mustRepair(err error) {
	if err != nil {
		check(violation(Repairs, "%v", err))
	}
}
