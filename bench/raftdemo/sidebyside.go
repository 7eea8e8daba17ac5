package raftdemo

import (
	"context"
	"fmt"

	"github.com/kvorum/kvorum/hammer"
)

// clientsOfEach load each of the stores that run side by side. They have no fixed rate:
// with one, all writers would carry out what is offered, and look the same.
const clientsOfEach = 4

// sideBySide loads one store, then two at once, and so on up to most, for each of the
// writers. thesis has what the most stores carried out there, for each writer.
//
// The writers come one after the other. To take turns as in saturate there would be 36
// members, and those that wait would take a third of a processor.
func (b *Bench) sideBySide(
	ctx context.Context, program, title string, thesis []string, most, members int,
) (*Experiment, error) {
	e := &Experiment{
		Name: program + "s", Title: title, X: "stores", Y: "commands a second, of all",
		Head: []string{"stores"},
	}
	var last []float64
	for w, writer := range writers {
		l, err := b.loadMoreStores(ctx, program, w, most, members)
		if err != nil {
			return nil, err
		}
		e.Head, e.Lines = append(e.Head, writer+": a second"), append(e.Lines, l)
		last = append(last, l.Points[most-1].Y)
	}
	for n := range most {
		row := []any{n + 1}
		for _, l := range e.Lines {
			row = append(row, l.Points[n].Y)
		}
		e.add(row...)
	}
	e.Shapes = byWriter(fmt.Sprintf("%s: commands a second of %d", title, most), thesis, last)
	return e, nil
}

// loadMoreStores makes the line of one writer. Its loads take half the time of others.
func (b *Bench) loadMoreStores(
	ctx context.Context, program string, writer, most, members int,
) (Line, error) {
	s, err := b.newStores(ctx, program, writer, most, members)
	if err != nil {
		return Line{}, err
	}
	defer s.end()
	load := hammer.Load{Clients: clientsOfEach, Duration: b.Load / 2}
	// One warm-up for all: with one of its own each would be measured at another time.
	if _, err := b.putAll(ctx, s.groups, load); err != nil {
		return Line{}, err
	}
	l := Line{Name: "written down by " + writers[writer]}
	for n := 1; n <= most; n++ {
		b.Tell("%s: %d side by side, commands %s", program, n, l.Name)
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
