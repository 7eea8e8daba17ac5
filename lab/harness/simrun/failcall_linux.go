package simrun

import (
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/kvorum/kvorum/lab/harness/simos"
)

// This file is the part of the sweep that runs inside a simulation.

var failCall = flag.String("sim.fail", "",
	`fail one storage call of -sim.story, as in "EIO@120" for the 120th; "list" prints the sites`)

const (
	listSites = "list"
	// The log has lines that start with these markers.
	siteMarker   = "SITE\t"
	struckMarker = "FAILED CALL\t"
)

// CallFault counts the storage calls of a simulation, and fails one of them.
type CallFault struct {
	// Struck is closed when the call fails. Call is valid from then on.
	Struck chan struct{}
	Call   simos.FileCall

	errno  syscall.Errno // 0 while the sites are listed
	target int
	calls  int

	visits map[string]*visits // by site
	// These two are caches.
	sites     map[stack][]string
	functions map[string]function
}

// stack identifies the origin of a call without looking up any names.
type stack struct {
	call     string
	counters [96]uintptr // enough to reach the product from the depths of Pebble
}

// visit is a call in a story.
type visit struct {
	number int
	call   string
}

// visits has a site's first and last call in a story.
type visits struct{ first, last visit }

// active is the CallFault of this process, which runs one simulation.
var active *CallFault

// StartCallFault obeys -sim.fail, and returns nil if that flag is not set. A call counts only while
// counts returns true. excuse runs just before the call fails, and must not block.
func StartCallFault(w *simos.World, counts func() bool, excuse func()) *CallFault {
	if *failCall == "" {
		return nil
	}
	f := &CallFault{
		Struck: make(chan struct{}), sites: make(map[stack][]string),
		visits: make(map[string]*visits), functions: make(map[string]function),
	}
	if *failCall != listSites {
		f.errno, f.target = parseCallFault(*failCall)
	}
	// All runs of a story agree until the fault, so the number of a call identifies it.
	w.BeforeFileCall = func(c simos.FileCall) syscall.Errno {
		if c.Process.Args[0] == "cp" || !counts() {
			return 0
		}
		f.calls++
		if f.errno == 0 {
			simos.Outside(func() { f.record(c) })
		}
		if f.calls != f.target {
			return 0
		}
		simos.Outside(func() {
			fmt.Printf("%s%s\t%s %s by %v\n", struckMarker, strings.Join(f.sitesOf(c), "\t"),
				c.Name, c.Path, c.Process.Args)
		})
		f.Call = c
		excuse()
		close(f.Struck)
		return f.errno
	}
	active = f
	return f
}

func parseCallFault(text string) (errno syscall.Errno, call int) {
	for errno := range unix.EHWPOISON {
		if _, err := fmt.Sscanf(text, unix.ErrnoName(errno)+"@%d", &call); err == nil {
			return errno, call
		}
	}
	panic(fmt.Sprintf("invalid -sim.fail %q: expected a value such as EIO@120", text))
}

// HasStruck reports whether the call has failed. f may be nil.
func (f *CallFault) HasStruck() bool { return f != nil && f.Call.Process != nil }

// MayLoseData reports whether a call has failed whose effect only a power loss could reveal.
func (f *CallFault) MayLoseData() bool {
	return f.HasStruck() && !slices.Contains(
		[]string{"read", "readdir", "readlink", "stat", "fstat", "statfs", "lock"}, f.Call.Name)
}

func (f *CallFault) record(c simos.FileCall) {
	now := visit{f.calls, c.Name}
	for _, site := range f.sitesOf(c) {
		if f.visits[site] == nil {
			f.visits[site] = &visits{first: now}
		}
		f.visits[site].last = now
	}
}

// printSites must run outside of the simulation. f may be nil.
func (f *CallFault) printSites() {
	if f == nil {
		return
	}
	for _, site := range slices.Sorted(maps.Keys(f.visits)) {
		v := f.visits[site]
		fmt.Printf("%s%s\t%d %s %d %s\n", siteMarker, site, v.first.number, v.first.call,
			v.last.number, v.last.call)
	}
}

func (f *CallFault) sitesOf(c simos.FileCall) []string {
	s := stack{call: c.Name}
	depth := runtime.Callers(0, s.counters[:])
	sites, known := f.sites[s]
	if !known {
		sites = sitesOf(c.Name, f.functionsOf(s.counters[:depth]))
		f.sites[s] = sites
	}
	return sites
}

func (f *CallFault) functionsOf(counters []uintptr) (stack []function) {
	frames := runtime.CallersFrames(counters)
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if _, known := f.functions[frame.Function]; !known {
			f.functions[frame.Function] = classify(frame.Function)
		}
		stack = append(stack, f.functions[frame.Function])
	}
	return stack
}
