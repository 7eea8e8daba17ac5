package storage

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"
)

// readWarnDelay is how long a read may keep a writer from an in-memory state before it is logged.
const readWarnDelay = 2 * time.Second

// lockAgainstReads write-locks mu, and logs the read callbacks that delay that for too long. A
// callback that calls Propose waits for Apply, which in turn waits for the callback.
func (a *Watchdog) lockAgainstReads(mu *stateLock) {
	if mu.tryLock() {
		return
	}
	warning := time.AfterFunc(readWarnDelay, func() {
		if callbacks := runningReads(); len(callbacks) > 0 {
			a.log.Warn("a callback of Read or ReadStale, or Query, has not returned; until it "+
				"does, this member cannot apply commands. It must not block or call the Member: "+
				"call Propose after Read has returned", "callbacks", callbacks)
		}
	})
	defer warning.Stop()
	mu.lock()
}

// runningReads returns the application's functions that Memory.Read is running in this process,
// with their current lines. It examines the goroutines' stacks, so that reads need no bookkeeping.
func runningReads() (callbacks []string) {
	const spare = 64 // for goroutines that start meanwhile
	stacks := make([]runtime.StackRecord, runtime.NumGoroutine()+spare)
	n, complete := runtime.GoroutineProfile(stacks)
	if !complete {
		return nil
	}
	for _, stack := range stacks[:n] {
		if callback := readCallback(stack.Stack()); callback != "" {
			callbacks = append(callbacks, callback)
		}
	}
	slices.Sort(callbacks)
	return slices.Compact(callbacks)
}

// readCallback returns the outermost of the application's frames inside Memory.Read, or "".
func readCallback(stack []uintptr) (callback string) {
	const host = "github.com/kvorum/kvorum/host"
	library := []string{host + ".", host + "/internal/", "sync.", "internal/sync.", "runtime."}
	frames := runtime.CallersFrames(stack)
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		isPrefix := func(prefix string) bool { return strings.HasPrefix(f.Function, prefix) }
		switch {
		case f.Function == host+"/internal/storage.(*Memory).Read":
			return callback
		case !slices.ContainsFunc(library, isPrefix):
			callback = fmt.Sprintf("%s (%s:%d)", f.Function, f.File, f.Line)
		}
	}
	return ""
}
