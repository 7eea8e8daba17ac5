package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/exp/trace"
)

const (
	// outerFrames is the number of functions that describe a goroutine. The first is often a
	// wrapper that many goroutines share.
	outerFrames = 3
	gcWorker    = "runtime.gcBgMarkWorker"
)

type goroutine struct {
	id      trace.GoID
	samples int
	outer   []string // outermost first
}

func main() {
	all, err := countSamples(bufio.NewReader(os.Stdin))
	if err != nil {
		fmt.Fprintln(os.Stderr, "tracetop:", err)
		os.Exit(1)
	}
	for _, g := range all {
		fmt.Println(g.samples, g.id, strings.Join(g.outer, " > "))
	}
}

// countSamples returns the goroutines of a trace that have CPU samples, busiest first.
func countSamples(in io.Reader) ([]*goroutine, error) {
	events, err := trace.NewReader(in)
	if err != nil {
		return nil, fmt.Errorf("failed to read the trace: %w", err)
	}
	byID := map[trace.GoID]*goroutine{}
	collectors := map[trace.GoID]bool{}
	for {
		event, err := events.ReadEvent()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("failed to read the trace: %w", err)
		}
		id := event.Goroutine()
		if event.Kind() != trace.EventStackSample || id == trace.NoGoroutine {
			continue
		}
		functions := functionsOf(event.Stack())
		if slices.Contains(functions, gcWorker) {
			collectors[id] = true
		}
		if byID[id] == nil {
			byID[id] = &goroutine{id: id}
		}
		g := byID[id]
		g.samples++
		if len(g.outer) < outerFrames {
			g.outer = functions[:min(outerFrames, len(functions))]
		}
	}
	maps.DeleteFunc(byID, func(id trace.GoID, _ *goroutine) bool { return collectors[id] })
	if len(byID) == 0 {
		return nil, errors.New("the trace has no CPU samples: run a CPU profile at the same time")
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *goroutine) int {
		return cmp.Or(cmp.Compare(b.samples, a.samples), cmp.Compare(a.id, b.id))
	}), nil
}

// functionsOf returns the functions of a stack, outermost first.
func functionsOf(stack trace.Stack) (names []string) {
	for frame := range stack.Frames() {
		if frame.Func != "runtime.goexit" {
			names = append(names, path.Base(frame.Func))
		}
	}
	slices.Reverse(names)
	return names
}
