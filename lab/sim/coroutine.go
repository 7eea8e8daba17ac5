package sim

import (
	"iter"
	"time"
)

// coroutine runs blocking code in simulated time. It runs only while the world waits for it, so a
// run stays deterministic.
type coroutine struct {
	w     *world
	yield func(time.Duration) bool
}

// runEnded is the panic that unwinds a coroutine at the end of a run.
type runEnded struct{}

// spawn starts a coroutine.
func (w *world) spawn(body func(coroutine)) {
	next, stop := iter.Pull(func(yield func(time.Duration) bool) {
		defer func() {
			if p := recover(); p != nil && p != (runEnded{}) {
				panic(p)
			}
		}()
		body(coroutine{w, yield})
	})
	w.stopCoroutines = append(w.stopCoroutines, stop)
	var resume func()
	resume = func() {
		if delay, more := next(); more {
			w.after(delay, resume)
		}
	}
	w.after(0, resume)
}

func (c coroutine) sleep(d time.Duration) {
	if !c.yield(d) {
		panic(runEnded{})
	}
}

// await polls a condition.
func (c coroutine) await(condition func() bool) {
	for !condition() {
		c.sleep(drawTime(c.w.rng, time.Millisecond, 10*time.Millisecond))
	}
}
