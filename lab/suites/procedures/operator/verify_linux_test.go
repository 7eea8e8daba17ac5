package operator

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// observe reads from machines concurrently, and checks the safety rules.
func (r *runner) observe(machines Machines) []reading {
	views := make([]reading, machines.count())
	var wg sync.WaitGroup
	for i, m := range machines.list() {
		timeout := idleTimeout
		if r.oracle.Quorum().has(m) {
			timeout = requestTimeout
		} else if r.served.has(m) {
			timeout = recentTimeout
		}
		wg.Go(func() { views[i] = r.read(r.ctx, m, r.oracle.sent, timeout) })
	}
	wg.Wait()
	for i, v := range views {
		if r.served &^= only(v.Machine); v.Serves {
			r.served |= only(v.Machine)
			r.ids[v.Machine] = v.id
		}
		if text := fmt.Sprintf("%+v", v.View); text != r.noted[v.Machine] {
			r.noted[v.Machine] = text
			r.note(v.Machine, "%s", text)
		}
		var err error
		views[i].conflict, err = r.oracle.Observe(v.View)
		check(err)
	}
	return views
}

// verify checks the liveness rules.
func (r *runner) verify() {
	if quorum := r.oracle.Quorum(); quorum != 0 {
		r.require(QuorumServes, quorum, func() error {
			for _, v := range r.observe(quorum) {
				if !v.Serves {
					return fmt.Errorf("%s does not serve: %w", only(v.Machine), v.err)
				}
			}
			return r.put(r.ctx, quorum.list()[0], "probe", nil)
		})
	}
	if members := r.oracle.Healthy(); members != 0 {
		r.require(StatusSucceeds, members, func() error { return r.status(r.ctx, members) })
		return
	}
	if r.Host || r.oracle.partitioned {
		return
	}
	r.require(StatusFails, 0, func() error {
		if r.oracle.WitnessUnusable(r.recordsDiffer()) && r.status(r.ctx, r.production()) == nil {
			return errors.New("it succeeds, although the witness cannot break a tie")
		}
		for _, v := range r.observe(r.oracle.up) {
			if v.conflict && r.status(r.ctx, only(v.Machine)) == nil {
				return fmt.Errorf("it succeeds on %s, which serves only %v", only(v.Machine),
					v.Writes)
			}
		}
		return nil
	})
}

// canStop returns the view of a machine for which "kvorum status --can-stop" succeeds, or nil.
func (r *runner) canStop(machines Machines) *View {
	if r.Host || machines.count() != 1 {
		return nil
	}
	v := r.observe(machines)[0]
	member := r.machines[v.Machine]
	if !v.Serves || r.kvorum(r.ctx, v.Machine, "status", "--can-stop="+member.Name,
		"--endpoints="+member.Client) != nil {
		return nil
	}
	return &v.View
}

// checkStop checks that another member serves everything in the result of canStop.
func (r *runner) checkStop(stopped *View) {
	if stopped == nil {
		return
	}
	r.require(SafeToStop, 0, func() error {
		for _, v := range r.observe(stopped.Members & r.oracle.up) {
			lacks := func(w WriteID) bool { return !slices.Contains(v.Writes, w) }
			if v.Serves && !slices.ContainsFunc(stopped.Writes, lacks) {
				return r.put(r.ctx, v.Machine, "probe", nil)
			}
		}
		return fmt.Errorf("no member serves %v without %s", stopped.Writes, only(stopped.Machine))
	})
}

// require waits until a rule holds. It gives up early if one of the needed machines has exited.
func (r *runner) require(rule Rule, needed Machines, holds func() error) {
	// An overloaded machine slows the attempts down as much as the members, which extends the wait.
	const minAttempts = 30
	start, attempts := time.Now(), 0
	var err error
	check(poll(r.ctx, 0, func() error {
		for _, m := range needed.list() {
			if !r.machines[m].Running() {
				check(violation(rule, "%s has exited: %s", only(m), r.machines[m].LastLine()))
			}
		}
		if err = holds(); attempts >= minAttempts && time.Since(start) > *patience {
			return nil
		}
		attempts++
		return err
	}))
	if err != nil {
		check(violation(rule, "after %v: %v", time.Since(start).Round(time.Second), err))
	}
}
