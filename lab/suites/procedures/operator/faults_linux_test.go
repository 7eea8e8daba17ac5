package operator

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness/simos"
	"github.com/kvorum/kvorum/lab/harness/simrun"
)

// disturb strikes each machine with a fault while clients write. The cluster must become healthy
// again, with no more help than a restart of the members that have exited.
func (r *runner) disturb(machines Machines) {
	target := simrun.Target{World: r.programs.world}
	if target.World == nil || r.oracle.Healthy() != r.production() {
		return
	}
	all := r.production().list()
	for _, m := range all {
		target.All = append(target.All, r.simulated(m))
		check(syncFile(r.home(m))) // it has the mount points
	}
	for _, m := range machines.list() {
		fault := simrun.Faults[rand.N(len(simrun.Faults))]
		r.note(m, "FAULT %s", fault.Name)
		target.Machine = target.All[m]
		ended := make(chan struct{}, 1)
		time.AfterFunc(rand.N(time.Second), func() {
			end := fault.Start(target)
			wait.For(r.ctx, rand.N(8*time.Second))
			end()
			ended <- struct{}{}
		})
		for len(ended) == 0 && wait.For(r.ctx, rand.N(200*time.Millisecond)) {
			to, w := all[rand.N(len(all))], r.oracle.Send()
			if r.put(r.ctx, to, "w/"+token(w), []byte(token(w))) == nil {
				r.oracle.Acknowledge(to, w)
			}
		}
		for _, m := range all {
			if !r.machines[m].Running() {
				check(r.machines[m].Start())
			}
		}
	}
	check(poll(r.ctx, *patience, func() (err error) {
		for _, v := range r.observe(r.production()) {
			if err = errors.Join(err, v.err); !r.machines[v.Machine].Running() {
				check(r.machines[v.Machine].Start())
			}
		}
		return errors.Join(err, r.status(r.ctx, r.production()))
	}))
	r.write()
	r.verify()
}

// cutPower kills machines. If they are simulated, their disks lose unsynced data.
func (r *runner) cutPower(machines Machines) {
	if r.programs.world != nil {
		for _, m := range machines.list() {
			check(syncFile(r.home(m))) // it has the mount points
		}
		r.losesPower = machines
	}
	r.stop(machines, false)
	r.losesPower = 0
}

// startApart starts machines and lets clients write. If the machines are simulated, they cannot
// reach the others until then.
func (r *runner) startApart(machines Machines) {
	others := r.production() &^ machines
	if r.programs.world == nil || machines == 0 || others == 0 {
		r.start(machines)
		r.write()
		return
	}
	setLinks := func(link simos.Link) {
		for _, a := range machines.list() {
			for _, b := range others.list() {
				r.programs.world.SetLink(r.simulated(a), r.simulated(b), link)
			}
		}
	}
	setLinks(simos.Link{Silent: true})
	r.oracle.Partition()
	r.start(machines)
	r.write()
	setLinks(simos.Link{})
	r.oracle.Heal()
	r.verify()
}

// simulated returns the simulated machine of a production machine.
func (r *runner) simulated(m int) *simos.Machine { return r.programs.world.Machine(r.home(m)) }

// syncTree makes the files that the operator has copied survive a simulated power loss.
func (r *runner) syncTree(dir string) {
	if r.programs.world == nil {
		return
	}
	check(filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, syncFile(path))
	}))
}

func syncFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}
