package wait

import "runtime"

// callsPerGosched makes runtime.Gosched the exception. It wakes the thread of an idle core, which
// then competes with the requests there.
const callsPerGosched = 4

// Yielder keeps a long computation from delaying requests. The zero value is ready for use.
type Yielder struct{ calls int }

// Yield lets the threads, and at times the goroutines, that are waiting for this core run first. It
// should be called several times per millisecond. Unlike a sleep, which takes at least a
// millisecond, it costs almost nothing if the core is not needed.
func (y *Yielder) Yield() {
	y.calls++
	if y.calls%callsPerGosched == 0 {
		runtime.Gosched()
	}
	yieldThread()
}
