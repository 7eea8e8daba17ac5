package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/exp/trace"
)

// Parameters of the trace.
const (
	tracedPuts = 200
	traceTime  = 3 * time.Second
	// traceLead is the delay between requesting the trace and the first put.
	traceLead = time.Second
	// minPerPut is the minimum number of occurrences per put for an event to count as part of the
	// put's path. It filters out periodic background work.
	minPerPut = 0.5
)

// putPath summarizes an execution trace of one client's puts on one member.
type putPath struct {
	// HandOffs counts goroutine wake-ups per put, keyed by "waker => woken" function names.
	HandOffs map[string]float64
	// Functions lists the named functions outside the standard library that were on a stack when a
	// goroutine blocked, woke another or made a system call.
	Functions []string
}

// sum returns the number of hand-offs per put.
func (p putPath) sum() (sum float64) {
	for _, n := range p.HandOffs {
		sum += n
	}
	return sum
}

// measurePath traces a member of each system. It logs the wake-ups and functions that it counts.
func measurePath(ctx context.Context, s *session) error {
	const title = "the path of a single client's put through one member"
	return s.compare(ctx, []line{
		{Condition: title, Metric: "goroutine wake-ups per put", Format: "%.1f"},
		{Condition: title, Metric: "named functions", Format: "%.0f"},
	}, func(sub subject) ([]float64, error) {
		sub.system.Extra = append(slices.Clone(sub.system.Extra), "--enable-pprof=true")
		defer os.RemoveAll(s.partDir())
		f, err := startFleet(ctx, s.partDir(), 1, []subject{sub}, s.progress)
		if err != nil {
			return nil, err
		}
		text, err := tracePuts(ctx, f.clusters[sub.name].Endpoints()[0])
		if f.stop(); err != nil {
			return nil, err
		}
		defer text.Close()
		p, err := readPath(text, tracedPuts)
		if err != nil {
			return nil, fmt.Errorf("failed to read the trace: %w", err)
		}
		for _, wake := range slices.Sorted(maps.Keys(p.HandOffs)) {
			s.progress.step("%s: %.1f wake-ups: %s", sub.name, p.HandOffs[wake], wake)
		}
		s.progress.step("%s: functions: %s", sub.name, strings.Join(p.Functions, ", "))
		return []float64{p.sum(), float64(len(p.Functions))}, nil
	})
}

// tracePuts returns an execution trace of tracedPuts sequential puts.
func tracePuts(ctx context.Context, addr string) (io.ReadCloser, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	conn, err := dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := putOne(ctx, addr); err != nil {
		return nil, err
	}
	failed := make(chan error, 1)
	go func() {
		pause(ctx, traceLead)
		var err error
		for n := 0; n < tracedPuts && err == nil; n++ {
			_, err = pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{
				Key: []byte(rangeKey), Value: sharedValues.append(nil, valueSize),
			})
		}
		failed <- err
	}()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet,
		fmt.Sprintf("http://%s/debug/pprof/trace?seconds=%.0f", addr, traceTime.Seconds()), nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, errors.Join(err, <-failed)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		err = errors.Join(err, fmt.Errorf("%s: %s", resp.Status, text))
	}
	return io.NopCloser(strings.NewReader(string(text))), errors.Join(err, <-failed)
}

// outside matches functions outside the standard library, whose import paths start with a host
// name. It captures the name from the last path element on.
var outside = regexp.MustCompile(`^[^/]+\.[^/]+/(?:.*/)?([^/]+)$`)

// inner matches the suffixes of closures, wrappers and generic instantiations.
var inner = regexp.MustCompile(`\.func\d.*$|\.gowrap\d.*$|\.\d+$|-fm$|\[\.\.\.\]`)

// readPath analyzes a trace that contains the given number of puts.
func readPath(r io.Reader, puts int) (putPath, error) {
	events, err := trace.NewReader(r)
	if err != nil {
		return putPath{}, err
	}
	runs := map[trace.GoID]string{} // the outermost function of each goroutine
	type wake struct{ by, of trace.GoID }
	wakes, functions := map[wake]int{}, map[string]int{}
	for {
		e, err := events.ReadEvent()
		if err == io.EOF {
			break
		}
		if err != nil {
			return putPath{}, err
		}
		seen := map[string]bool{}
		outermost := ""
		for f := range e.Stack().Frames() {
			if m := outside.FindStringSubmatch(inner.ReplaceAllString(f.Func, "")); m != nil {
				seen[m[1]] = true
				outermost = m[1]
			}
		}
		for name := range seen {
			functions[name]++
		}
		if outermost != "" && e.Goroutine() != trace.NoGoroutine {
			runs[e.Goroutine()] = outermost
		}
		if e.Kind() != trace.EventStateTransition ||
			e.StateTransition().Resource.Kind != trace.ResourceGoroutine {
			continue
		}
		t := e.StateTransition()
		from, to := t.Goroutine()
		if from == trace.GoWaiting && to == trace.GoRunnable && e.Goroutine() != trace.NoGoroutine {
			wakes[wake{e.Goroutine(), t.Resource.Goroutine()}]++
		}
	}
	handOffs := map[string]float64{}
	for w, n := range wakes {
		handOffs[runs[w.by]+" => "+runs[w.of]] += float64(n) / float64(puts)
	}
	maps.DeleteFunc(handOffs, func(_ string, n float64) bool { return n < minPerPut })
	maps.DeleteFunc(functions, func(_ string, n int) bool {
		return float64(n) < minPerPut*float64(puts)
	})
	return putPath{handOffs, slices.Sorted(maps.Keys(functions))}, nil
}
