package host

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// This file is the exception to the matching rule that programs of earlier releases depend on, and
// that Config.ExactRetries turns off. A command with new content is assumed to be the earlier
// command at its position, with a new timestamp or ID, if both come from the same call stack and
// the handler has not read the state. Members of release 0.3.0 compute the same hashes.

// assumptions tracks the commands of one attempt that were matched by their call site.
type assumptions struct {
	sites []uint64 // of all unnamed proposals
	parts []uint64 // of earlier attempts
}

// areRefuted reports whether an assumed part may belong to another command after all: the attempt
// also proposes the content of that part, or it runs a loop, whose order may have changed.
func (a *assumptions) areRefuted(slots []slot) bool {
	return slices.ContainsFunc(a.parts, func(p uint64) bool {
		first := slices.Index(a.sites, p&siteMask)
		hasContent := func(s slot) bool { return identity(s.number) == identity(p) }
		return slices.Contains(a.sites[first+1:], p&siteMask) ||
			slices.ContainsFunc(slots, hasContent)
	})
}

// hasSite reports whether a command from the given site was assumed to be an earlier one. Another
// command from that site, even a named one, reveals a loop.
func (a *assumptions) hasSite(site uint64) bool {
	return slices.ContainsFunc(a.parts, func(p uint64) bool { return p&siteMask == site })
}

// recordRead notes that the RPC of ctx, if any, has read a replicated state.
func recordRead(ctx context.Context) {
	if r, ok := ctx.Value(callKey{}).(*request); ok {
		r.hasRead.Store(true)
	}
}

// untracedReads counts the calls of ReadStale and Disk.View in this process. They have no context,
// so any handler that is running may have made them, on any group.
var untracedReads atomic.Uint64

func (r *request) mayHaveRead() bool {
	return r.hasRead.Load() || r.untracedReads != untracedReads.Load()
}

// sites caches the result of callSite by stack.
var sites sync.Map

// callSite returns a hash of the application's call stack, in the position of siteMask and never 0.
// A retry during a deployment reaches another build, so the hash covers only the names of the
// functions, and the lines relative to their beginning.
func callSite() uint64 {
	var stack [24]uintptr
	depth := runtime.Callers(2, stack[:])
	if site, ok := sites.Load(stack); ok {
		return site.(uint64)
	}
	hash, frames := uint64(firstHash), runtime.CallersFrames(slices.Clone(stack[:depth]))
	for more := true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); isLibraryFunction(f.Function) {
			continue
		}
		if f.Func != nil { // the beginning of an inlined function is not available
			_, first := f.Func.FileLine(f.Entry)
			f.Line -= first
		}
		hash = mix(mix(hash, hashBytes([]byte(f.Function))), uint64(f.Line))
	}
	site := max(mix(hash, 0)&siteMask, positionMask+1)
	sites.Store(stack, site)
	return site
}

func isLibraryFunction(name string) bool {
	return strings.HasPrefix(name, "github.com/kvorum/kvorum/host.") ||
		strings.HasPrefix(name, "google.golang.org/grpc.") || strings.HasPrefix(name, "runtime.")
}
