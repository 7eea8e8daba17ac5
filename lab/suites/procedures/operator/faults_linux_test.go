package operator

import (
	"errors"
	"math/rand/v2"
	"os"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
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
		target.All = append(target.All, target.World.Machine(r.home(m)))
		dir, err := os.Open(r.home(m)) // it has the mount points
		check(err)
		check(errors.Join(dir.Sync(), dir.Close()))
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
