//go:build linux

package main

import (
	"bytes"
	"io"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// spin uses an amount of CPU time, however busy the machine is.
func spin(cpu time.Duration) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	used := func() time.Duration {
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_THREAD, &usage) // fails only for invalid arguments
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	for began := used(); used()-began < cpu; {
	}
}

func serial() { spin(300 * time.Millisecond) }

func parallel() { spin(50 * time.Millisecond) }

func record(t *testing.T, work func()) *bytes.Buffer {
	var recorded bytes.Buffer
	if err := trace.Start(&recorded); err != nil {
		t.Fatal(err)
	}
	defer trace.Stop()
	work()
	return &recorded
}

// The parallel goroutines together use more CPU time than the serial one.
func TestGoroutinesWithTheSameCodeAreCountedSeparately(t *testing.T) {
	if err := pprof.StartCPUProfile(io.Discard); err != nil {
		t.Fatal(err)
	}
	defer pprof.StopCPUProfile()
	all, err := countSamples(record(t, func() {
		var running sync.WaitGroup
		running.Go(serial)
		for range 8 {
			running.Go(parallel)
		}
		running.Wait()
	}))
	if err != nil {
		t.Fatal(err)
	}
	if outer := strings.Join(all[0].outer, " "); !strings.Contains(outer, ".serial") {
		t.Errorf("the busiest goroutine runs %s", outer)
	}
}

func TestTraceWithoutSamplesIsAnError(t *testing.T) {
	if all, err := countSamples(record(t, func() {})); err == nil {
		t.Errorf("got %d goroutines", len(all))
	}
}
