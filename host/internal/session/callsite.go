package session

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/host/internal/digest"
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

// RecordRead notes that the RPC of ctx, if any, has read a replicated state.
func RecordRead(ctx context.Context) {
	if r, ok := ctx.Value(callKey{}).(*Request); ok {
		r.hasRead.Store(true)
	}
}

// untracedReads counts the calls of ReadStale and Disk.View in this process. They have no context,
// so any handler that is running may have made them, on any group.
var untracedReads atomic.Uint64

// RecordUntracedRead notes a read that has no context.
func RecordUntracedRead() { untracedReads.Add(1) }

func (r *Request) mayHaveRead() bool {
	return r.hasRead.Load() || r.untracedReads != untracedReads.Load()
}

// sites caches the result of CallSite by stack.
var sites sync.Map

// CallSite returns a hash of the application's call stack, in the position of siteMask and never 0.
// A retry during a deployment reaches another build, so the hash covers only the names of the
// functions, and the lines relative to their beginning.
//
// The library's frames are not hashed, but count toward the depth. Adding an interceptor, or a call
// between Member.Propose and CallSite, therefore changes the hash of a deep stack.
func CallSite() uint64 {
	var stack [24]uintptr
	depth := runtime.Callers(2, stack[:])
	if site, ok := sites.Load(stack); ok {
		return site.(uint64)
	}
	hash, frames := uint64(1), runtime.CallersFrames(slices.Clone(stack[:depth]))
	for more := true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); isLibraryFunction(f.Function) {
			continue
		}
		if f.Func != nil { // the beginning of an inlined function is not available
			_, first := f.Func.FileLine(f.Entry)
			f.Line -= first
		}
		hash = digest.Mix(digest.Mix(hash, digest.Bytes([]byte(f.Function))), uint64(f.Line))
	}
	site := max(digest.Mix(hash, 0)&siteMask, positionMask+1)
	sites.Store(stack, site)
	return site
}

func isLibraryFunction(name string) bool {
	return strings.HasPrefix(name, "github.com/kvorum/kvorum/host.") ||
		strings.HasPrefix(name, "github.com/kvorum/kvorum/host/internal/") ||
		strings.HasPrefix(name, "google.golang.org/grpc.") || strings.HasPrefix(name, "runtime.")
}
