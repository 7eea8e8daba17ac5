package raftdemo

import (
	"context"
	"fmt"

	"github.com/kvorum/kvorum/hammer"
)

// clientsPerStore is the number of clients per concurrent store. They are unthrottled: at a fixed
// rate, all logging modes would have the same throughput.
const clientsPerStore = 4

// sideBySide loads an increasing number of stores concurrently, up to the count in most, for each
// logging mode. thesis holds the thesis's throughput at the highest store count for each mode.
//
// The modes run sequentially. Alternating them as saturate does would need 36 members, and the idle
// ones would use a third of a CPU.
func (b *Bench) sideBySide(
	ctx context.Context, program, title string, thesis []string, most, members int,
) (*Experiment, error) {
	e := &Experiment{
		Name: program + "s", Title: title, X: "stores", Y: "total commands/s",
		Head: []string{"stores"},
	}
	var last []float64
	for w, writer := range writers {
		l, err := b.loadMoreStores(ctx, program, w, most, members)
		if err != nil {
			return nil, err
		}
		e.Head, e.Lines = append(e.Head, writer+", commands/s"), append(e.Lines, l)
		last = append(last, l.Points[most-1].Y)
	}
	for n := range most {
		row := []any{n + 1}
		for _, l := range e.Lines {
			row = append(row, l.Points[n].Y)
		}
		e.add(row...)
	}
	e.Shapes = byWriter(fmt.Sprintf("%s: commands/s with %d stores", title, most), thesis, last)
	return e, nil
}

// loadMoreStores measures the series for one logging mode. Its workloads run for half the usual
// time.
func (b *Bench) loadMoreStores(
	ctx context.Context, program string, writer, most, members int,
) (Line, error) {
	s, err := b.newStores(ctx, program, writer, most, members)
	if err != nil {
		return Line{}, err
	}
	defer s.end()
	load := hammer.Load{Clients: clientsPerStore, Duration: b.Load / 2}
	// Warm up all stores together. Separate warm-ups would misalign their measurement windows.
	if _, err := b.putAll(ctx, s.groups, load); err != nil {
		return Line{}, err
	}
	l := Line{Name: writers[writer]}
	for n := 1; n <= most; n++ {
		b.Logf("%s: %d concurrent stores, %s", program, n, l.Name)
		results, err := b.putAll(ctx, s.groups[:n], load)
		if err != nil {
			return Line{}, err
		}
		var rate float64
		for _, r := range results {
			rate += r.All.Throughput
		}
		l.add(float64(n), rate)
	}
	return l, s.checkLogger(ctx)
}
