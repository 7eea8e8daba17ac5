package yield

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"
)

const (
	// callsPerGosched makes runtime.Gosched the exception. It wakes the thread of an idle core,
	// which then competes with the requests there.
	callsPerGosched = 4
	// minBusy is how long all cores must be in use before a computation pauses. A request needs
	// less, and would be over long before the pause.
	minBusy = time.Millisecond
	// The pauses take at most pauseCredit, which covers a garbage collection, and 1/pauseDivisor of
	// the computation's time. Otherwise, it would never end on a saturated member.
	pauseCredit  = 200 * time.Millisecond
	pauseDivisor = 10
)

// Yielder keeps a long computation from delaying requests. The zero value is ready for use.
type Yielder struct {
	calls int
	// began is the time of the first call, and hadCore the last time at which a core was free.
	began, hadCore time.Time
	paused         time.Duration
	samples        [2]metrics.Sample // the buffer of usesAllCores
	isBusy         func() bool       // replaces usesAllCores in tests
}

// Yield lets the threads, and at times the goroutines, that are waiting for this core run first. It
// should be called several times per millisecond. Unlike a sleep, which takes at least a
// millisecond, it costs almost nothing if the core is not needed.
//
// It does sleep while other work, such as a garbage collection, has all other cores, unless ctx is
// done. The runtime would otherwise poll the network only every 10 ms.
func (y *Yielder) Yield(ctx context.Context) {
	if y.calls == 0 {
		y.began = time.Now()
		y.hadCore = y.began
		if y.isBusy == nil {
			y.isBusy = y.usesAllCores
		}
	}
	y.calls++
	for y.shouldPause() && ctx.Err() == nil {
		before := time.Now()
		time.Sleep(time.Millisecond)
		y.paused += time.Since(before)
	}
	if y.calls%callsPerGosched == 0 {
		runtime.Gosched()
	}
	yieldThread()
}

func (y *Yielder) shouldPause() bool {
	now := time.Now()
	if !y.isBusy() {
		y.hadCore = now
	}
	return now.Sub(y.hadCore) >= minBusy && y.paused < pauseCredit+now.Sub(y.began)/pauseDivisor
}

// usesAllCores reports whether the caller and at least one other goroutine leave no core free.
func (y *Yielder) usesAllCores() bool {
	y.samples[0].Name = "/sched/goroutines/running:goroutines"
	y.samples[1].Name = "/sched/gomaxprocs:threads"
	metrics.Read(y.samples[:])
	running, cores := y.samples[0].Value.Uint64(), y.samples[1].Value.Uint64()
	return running >= max(cores, 2)
}
