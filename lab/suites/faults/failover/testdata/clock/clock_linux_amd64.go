package main

import (
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"
	_ "unsafe" // for linkname
)

// This file lets signals change the process's clocks. SIGUSR1 effectively stops them by slowing
// them 1024 times, and signal 41 restores their speed. SIGUSR2 moves both clocks forward by an
// hour, and signal 40 moves the wall clock back by an hour.

// vdsoClock is the address of the function that the runtime calls to read a clock.
//
//go:linkname vdsoClock runtime.vdsoClockgettimeSym
var vdsoClock uintptr

//go:linkname clockNano runtime.nanotime
func clockNano() int64

var (
	realClock   uintptr
	fakeClockAt uintptr // address of fakeClock
	clockNow    = new(clockChange)
	// clockChanges keeps old values alive, because another thread may still be reading one.
	clockChanges []*clockChange
)

// clockChange describes both clocks after a change. The assembly code depends on its layout.
type clockChange struct {
	day, running struct{ real, fake int64 }
	slower       int64 // slowdown as a power of two
}

const (
	clockStanding = 10 // clockChange.slower
	clockBack     = syscall.Signal(40)
	clockGoesOn   = syscall.Signal(41)
)

func init() {
	if vdsoClock == 0 {
		panic("the kernel has no vDSO clock to replace")
	}
	// The order matters, because other threads read the clock concurrently.
	atomic.StoreUintptr(&realClock, vdsoClock)
	atomic.StoreUintptr(&vdsoClock, fakeClockAt)
	signals := make(chan os.Signal, 16) // signals are dropped when it is full
	signal.Notify(signals, syscall.SIGUSR1, syscall.SIGUSR2, clockBack, clockGoesOn)
	go func() {
		for s := range signals {
			next := clockNow.goOn()
			switch s {
			case syscall.SIGUSR1:
				next.slower = clockStanding
			case clockGoesOn:
				next.slower = 0
			case syscall.SIGUSR2:
				next.day.fake += int64(time.Hour)
				next.running.fake += int64(time.Hour)
			case clockBack:
				next.day.fake -= int64(time.Hour)
			}
			clockChanges = append(clockChanges, next)
			clockNow = next
		}
	}()
}

// goOn returns a copy of c that is rebased to the current time and leaves the clocks unchanged.
func (c *clockChange) goOn() *clockChange {
	next := *c
	day, running := time.Now().UnixNano(), clockNano()
	next.day.real += (day - c.day.fake) << c.slower
	next.running.real += (running - c.running.fake) << c.slower
	next.day.fake, next.running.fake = day, running
	return &next
}
