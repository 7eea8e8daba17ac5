package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

// runner applies the steps of one sequence to a site, and reports them to the oracle.
type runner struct {
	*site
	ctx    context.Context
	oracle *Oracle
	// settle is how long to wait for what may happen. It is longer on a busy machine.
	settle time.Duration

	aside         [maxSize][]*Disk // the disks that each machine has set aside, oldest first
	snapshots     [maxSize]*Disk
	shareSnapshot string
	backup        string
	grown         bool                // a healthy cluster has accepted the writes of Grow
	noted         [2 * maxSize]string // the last view in each machine's log
	ids           [2 * maxSize]string // the member ID that each machine has reported last
	served        Machines            // those whose last linearizable read succeeded
	losesPower    Machines            // during CutPower
	misaddressed  map[*Disk]bool      // restored with an address that is not the machine's
}

// abort carries the error that ends a sequence.
type abort struct{ error }

// check ends the sequence if err is not nil.
func check(err error) {
	if err != nil {
		panic(abort{err})
	}
}

// poll retries f until it succeeds or the limit has passed. A limit of 0 means none.
func poll(ctx context.Context, limit time.Duration, f func() error) error {
	p := harness.Poll{Timeout: limit, Interval: 200 * time.Millisecond}
	return p.Until(ctx, "the next step", func(context.Context) error { return f() })
}

// outcome is the result of one run of a sequence.
type outcome struct {
	err     error  // a *Violation, or a failure of the test itself
	steps   int    // the number of steps that were started
	logs    string // a directory, which the caller removes
	excused map[Excuse]bool
}

// run runs a sequence, and repairs the cluster.
func run(t testing.TB, s Sequence, programs binaries) (o outcome) {
	r := &runner{oracle: NewOracle(s.Config), misaddressed: make(map[*Disk]bool)}
	o.excused = r.oracle.Excused
	o.err = harness.Try(t, func(t testing.TB) {
		defer func() {
			switch p := recover().(type) {
			case nil:
			case abort:
				t.Error(p.error)
			default:
				panic(p)
			}
		}()
		r.site = newSite(t, s.Config, programs)
		r.ctx, o.logs = r.cluster.Ctx, r.cluster.Dir
		r.install(s.Steps)
		for _, step := range s.Steps {
			o.steps++
			r.apply(step)
		}
		r.verify()
		r.repair()
		r.halt(r.ctx, r.oracle.up, false)
		check(r.oracle.CheckCopies(r.inFiles))
	})
	return o
}

// install bootstraps the cluster, and writes the first keys.
func (r *runner) install(steps []Step) {
	for _, m := range r.production().list() {
		if harness.CanMount() && slices.ContainsFunc(steps, func(s Step) bool {
			return s.Action == Fill && s.On.has(m)
		}) {
			harness.MountMemory(r.cluster.T, r.home(m), "512m")
		} else if r.programs.world != nil && slices.ContainsFunc(steps, func(s Step) bool {
			return s.Action == Disturb || s.Action == CutPower || s.Action == StartApart
		}) {
			harness.MountMemory(r.cluster.T, r.home(m), "2048m") // a mount is a machine
		}
		d := r.oracle.mounted[m]
		r.paths[d] = r.newAside("")
		r.move(d, r.machines[m].Dir)
	}
	r.mountShare(r.production(), r.newAside(""))
	start := time.Now()
	r.apply(Step{Start, r.production()})
	r.settle = max(*settle, time.Since(start))
	r.apply(Step{Action: Write})
}

func (r *runner) apply(step Step) {
	r.noteAll(step.String())
	running, stopped := step.On&r.oracle.up, step.On&^r.oracle.up
	switch step.Action {
	case Write:
		r.write()
	case Grow:
		r.grow()
	case Start:
		r.start(stopped)
	case StartApart:
		r.startApart(stopped)
	case Stop, Kill:
		r.stop(running, step.Action == Stop)
	case CutPower:
		r.cutPower(running)
	case Snapshot:
		r.snapshot(cmp.Or(step.On, r.production()))
	case Backup:
		r.saveBackup()
	case Clone:
		r.clone()
	case Disturb:
		r.disturb(step.On)
	case Fill:
		r.fillDisks(step.On)
	case EmptyWitness, RevertWitness, ProtectWitness, CopyWitness:
		r.changeWitness(step.Action, stopped)
	case Swap:
		if pair := stopped.list(); len(pair) == 2 {
			first := r.mount(pair[0], r.newDisk(nil))
			r.discard(r.mount(pair[0], r.mount(pair[1], first)))
		}
	default:
		for _, m := range stopped.list() {
			r.applyToStopped(step.Action, m)
		}
	}
}

func (r *runner) applyToStopped(action Action, m int) {
	switch action {
	case Revert:
		if r.snapshots[m] != nil {
			r.discard(r.mount(m, r.newDisk(r.snapshots[m])))
		}
	case Wipe:
		r.discard(r.mount(m, r.newDisk(nil)))
	case Unmount:
		r.unmount(m)
	case Mount:
		if last := len(r.aside[m]) - 1; last >= 0 {
			r.aside[m][last] = r.mount(m, r.aside[m][last])
		}
	case Recover:
		args := slices.Concat([]string{"recover", "--yes"}, r.flags(m))
		if !r.Host && r.kvorum(r.ctx, m, args...) == nil {
			check(r.oracle.Recover(m))
		}
	case Force:
		r.oracle.Damage(only(m))
		if r.runOnce(m, "--force-new-cluster") {
			delete(r.misaddressed, r.oracle.mounted[m])
		}
	case Restore, RestorePlain:
		r.restore(m, action == RestorePlain)
	case Join:
		r.join(m)
	case Preload:
		if r.Host {
			r.unmount(m)
			r.machines[m].Flags = []string{"--preload=w/" + token(r.oracle.Preload())}
		}
	}
}

func (r *runner) newDisk(original *Disk) *Disk {
	return r.createFiles(r.oracle.NewDisk(original), original)
}

// createFiles gives a new disk a copy of the files of original, which may be nil.
func (r *runner) createFiles(d, original *Disk) *Disk {
	r.paths[d], r.misaddressed[d] = r.newAside(r.paths[original]), r.misaddressed[original]
	return d
}

// mount gives a machine another disk, and returns its previous one.
func (r *runner) mount(m int, d *Disk) *Disk {
	previous := r.oracle.mounted[m]
	if previous != nil {
		r.move(previous, r.newAside(""))
	}
	r.move(d, r.machines[m].Dir)
	r.syncTree(r.machines[m].Dir)
	r.oracle.Mount(m, d)
	return previous
}

func (r *runner) unmount(m int) { r.aside[m] = append(r.aside[m], r.mount(m, r.newDisk(nil))) }

func (r *runner) discard(d *Disk) {
	check(os.RemoveAll(r.paths[d]))
	r.oracle.Delete(d)
}

// start starts machines, and reports whether they serve within the settling time.
func (r *runner) start(machines Machines, flags ...string) (serve bool) {
	r.oracle.Start(machines)
	r.served |= machines
	for _, m := range machines.list() {
		check(r.machines[m].Start(flags...))
	}
	const maxRestarts = 3
	restarts := make(map[int]int)
	_ = poll(r.ctx, r.settle, func() (err error) { // they may have a good reason not to serve
		serve = true
		// A supervisor restarts a member that exits, unless the exit is a violation.
		for _, m := range (machines &^ r.oracle.Quorum()).list() {
			if !r.machines[m].Running() && restarts[m] < maxRestarts {
				restarts[m]++
				check(r.machines[m].Start(flags...))
			}
		}
		for _, v := range r.observe(machines) {
			serve = serve && v.Serves
			if r.machines[v.Machine].Running() || restarts[v.Machine] < maxRestarts {
				err = errors.Join(err, v.err)
			}
		}
		return err
	})
	r.verify()
	return serve
}

func (r *runner) stop(machines Machines, graceful bool) {
	if machines == 0 {
		return
	}
	promise := r.canStop(machines)
	pair := r.oracle.witnessed() && r.oracle.Healthy() != 0
	r.freeze(r.ctx, machines)
	before := r.engagedBy(r.production()) // after a stall, which a busy machine can cause
	for _, m := range (machines & r.losesPower).list() {
		r.simulated(m).PowerOff()
		r.simulated(m).PowerOn()
	}
	r.halt(r.ctx, machines, graceful)
	during := !before && r.engagedBy(machines)
	if pair && during && graceful && machines == r.production() {
		check(violation(StopsCleanly, "the leader engaged the witness while both were stopping"))
	}
	r.oracle.Stop(machines, before || during)
	if !before && !during {
		r.checkStop(promise)
	}
	r.verify()
}

// engagedBy reports whether one of the machines has engaged a witness.
func (r *runner) engagedBy(machines Machines) bool {
	for _, m := range machines.list() {
		for _, record := range r.records(m) {
			if record.Engaged && record.Member == r.ids[m] {
				return true
			}
		}
	}
	return false
}

func (r *runner) runOnce(m int, flags ...string) (served bool) {
	served = r.start(only(m), flags...)
	r.stop(only(m), true)
	return served
}

// write writes two keys through each cluster that serves. The second key makes the members record
// that the first one is committed.
func (r *runner) write() {
	var done Machines
	views := r.observe(r.oracle.up)
	for _, v := range views {
		if !v.Serves || done.has(v.Machine) {
			continue
		}
		peers := only(v.Machine)
		for _, other := range views {
			if other.Serves && v.Members.has(other.Machine) {
				peers |= only(other.Machine)
			}
		}
		r.writeKey(v.Machine, peers)
		holders := r.writeKey(v.Machine, peers)
		done |= holders
		// The oracle has requirements again once a cluster is complete and healthy.
		if holders != 0 && holders&r.staging() == 0 && holders != r.oracle.Healthy() &&
			holders.count() == v.voters && v.learners == 0 && !r.oracle.WitnessUnusable(false) &&
			len(r.fillers) == 0 &&
			poll(r.ctx, r.settle/2, func() error { return r.status(r.ctx, holders) }) == nil {
			r.oracle.Adopt(holders)
		}
	}
	if r.oracle.Healthy() == 0 { // otherwise, the status was checked when it became healthy
		r.verify()
	}
}

// writeKey sends one write, and returns those of the peers that have received it.
func (r *runner) writeKey(m int, peers Machines) (holders Machines) {
	w := r.oracle.Send()
	if r.put(r.ctx, m, "w/"+token(w), []byte(token(w))) != nil {
		return 0
	}
	r.oracle.Acknowledge(m, w)
	var previous View
	for _, v := range r.observe(peers) {
		check(r.oracle.CheckAcknowledged(v.View, w))
		if slices.Contains(v.Writes, w) {
			check(r.oracle.CheckReplicas(previous, v.View))
			previous, holders = v.View, holders|only(v.Machine)
		}
	}
	return holders
}

// serving returns a production machine that serves.
func (r *runner) serving() (machine int, ok bool) {
	for _, v := range r.observe(r.oracle.up & r.production()) {
		if v.Serves {
			return v.Machine, true
		}
	}
	return 0, false
}

func (r *runner) grow() {
	m, ok := r.serving()
	for i := 0; ok && i < 18; i++ {
		ok = poll(r.ctx, *patience, func() error {
			return r.put(r.ctx, m, fmt.Sprint("ballast/", i), make([]byte, 1<<20))
		}) == nil
	}
	r.grown = ok && r.oracle.Healthy() != 0
}

func (r *runner) fillDisks(machines Machines) {
	if !harness.CanMount() {
		return
	}
	for _, m := range machines.list() {
		r.fillers = append(r.fillers, harness.FillDisk(r.cluster.T, r.home(m), 28<<20))
	}
	members := r.oracle.Healthy()
	r.oracle.Damage(machines)
	if r.Autopilot && r.grown && members == r.production() {
		r.require(StatusFails, 0, func() error {
			if r.status(r.ctx, members) == nil {
				return fmt.Errorf("it succeeds, although %s has no room for the data", machines)
			}
			return nil
		})
	}
	// Members notice free space only periodically.
	for end := time.Now().Add(r.settle); time.Now().Before(end) && wait.For(r.ctx, r.settle/8); {
		r.verify()
	}
}

func (r *runner) snapshot(machines Machines) {
	r.freeze(r.ctx, r.oracle.up)
	defer r.thaw(r.oracle.up)
	for _, m := range machines.list() {
		r.snapshots[m] = r.createFiles(r.oracle.NewImage(m), r.oracle.mounted[m])
	}
	r.shareSnapshot = r.newAside(r.share(0))
}

func (r *runner) clone() {
	if r.oracle.up&r.staging() != 0 || r.Bucket != "" {
		return
	}
	r.freeze(r.ctx, r.oracle.up)
	for _, m := range r.production().list() {
		r.mount(m+r.Size, r.newDisk(r.oracle.mounted[m]))
	}
	r.mountShare(r.staging(), r.newAside(r.share(0)))
	r.thaw(r.oracle.up)
	r.verify()
	r.start(r.staging())
}

func (r *runner) changeWitness(action Action, stopped Machines) {
	if !r.hasWitness() || r.Bucket != "" {
		return
	}
	r.freeze(r.ctx, r.oracle.up)
	switch readOnly := r.oracle.shareReadOnly; {
	case action == EmptyWitness && !readOnly:
		r.mountShare(r.production(), r.newAside(""))
	case action == RevertWitness && !readOnly && r.shareSnapshot != "":
		r.mountShare(r.production(), r.newAside(r.shareSnapshot))
	case action == CopyWitness && !readOnly && stopped != 0:
		r.mountShare(stopped, r.newAside(r.share(stopped.list()[0])))
	case action == ProtectWitness && harness.CanMount():
		harness.MountReadOnly(r.cluster.T, r.share(0))
		harness.MountReadOnly(r.cluster.T, r.share(1))
	default:
		action = ""
	}
	r.thaw(r.oracle.up)
	if action != "" {
		r.oracle.ChangeWitness(action)
		r.verify()
	}
}

func (r *runner) saveBackup() {
	m, ok := r.serving()
	if !ok {
		return
	}
	file := filepath.Join(r.newAside(""), "backup")
	if r.oracle.Quorum().has(m) {
		r.require(BacksUp, only(m), func() error { return r.saveSnapshot(m, file) })
	} else if r.saveSnapshot(m, file) != nil {
		return
	}
	r.backup = file
}

func (r *runner) saveSnapshot(m int, file string) error {
	endpoint := r.machines[m].Client
	if r.Host {
		endpoint = r.machines[m].Peer
	}
	return r.kvorum(r.ctx, m, "snapshot", "save", "--stale", "--endpoints="+endpoint, file)
}

func (r *runner) restore(m int, plain bool) {
	if r.backup == "" {
		return
	}
	r.unmount(m)
	if r.Host {
		r.runOnce(m, "--restore-snapshot="+r.backup, "--bootstrap-expect=0")
		return
	}
	name, url := r.machines[m].Name, "http://"+r.machines[m].Peer
	command := []string{r.programs.kvorum, "snapshot", "restore"}
	if plain { // as with etcdutl's defaults, but with an address that belongs to this test
		if r.programs.etcdutl != "" { // it is not simulated
			command = []string{r.programs.etcdutl, "snapshot", "restore"}
		}
		name, url = "default", "http://"+harness.Ports(r.cluster.T, 1)[0]
	}
	r.misaddressed[r.oracle.mounted[m]] = plain
	r.oracle.Restore(m)
	check(r.execute(r.ctx, m, append(command, r.backup, "--data-dir="+r.dataDir(m),
		"--name="+name, "--initial-cluster="+name+"="+url, "--initial-advertise-peer-urls="+url)))
}

func (r *runner) join(m int) {
	target, ok := r.serving()
	if !ok {
		return
	}
	healthy := r.oracle.Healthy() != 0 && !r.misaddressed[r.oracle.mounted[target]]
	if healthy { // with etcd's procedure, the new member takes the addresses from this list
		r.require(ClusterGrows, only(target), func() error {
			if v := r.observe(only(target))[0]; v.Members != r.oracle.Healthy() {
				return fmt.Errorf("the member list has only the addresses of %q", v.Members)
			}
			return nil
		})
	}
	r.unmount(m)
	r.oracle.Grow()
	if r.Host {
		r.start(only(m))
	} else {
		r.start(only(m), "--join=http://"+r.machines[target].Client)
	}
	if healthy {
		r.require(ClusterGrows, only(m), func() error {
			v := r.observe(only(m))[0]
			if v.Serves && v.learners > 0 {
				return fmt.Errorf("%s is still a learner", only(m))
			}
			return v.err
		})
	}
	if pair := only(target) | only(m); r.hasWitness() && pair == r.production() {
		// The operator waits for this before the next step. Its success must not be premature.
		_ = poll(r.ctx, r.settle, func() error { return r.status(r.ctx, pair) })
	}
}
