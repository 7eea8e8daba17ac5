package raftdemo

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
	"github.com/kvorum/kvorum/hammer"
)

// Names are the experiments, in the order in which they are told.
var Names = []string{"kvstore", "diskstorage", "kvstores", "diskstorages", "groups", "recovery"}

// Run makes the experiment of a name, in one to two minutes with loads of five seconds.
func (b *Bench) Run(ctx context.Context, name string) (*Experiment, error) {
	switch name {
	case "kvstore":
		return b.saturate(ctx, name, "Keys in memory", []string{"2,250", "92 %", "90 %"}, 1, 4, 7,
			13, 19)
	case "diskstorage":
		return b.saturate(ctx, name, "Records on disk", []string{"285", "100 %", "100 %"}, 1, 4, 7)
	case "kvstores":
		return b.sideBySide(ctx, "kvstore", "Stores in memory, side by side",
			[]string{"6,500", "95 %", "91 %"}, 4, 3)
	case "diskstorages":
		return b.sideBySide(ctx, "diskstorage", "Stores on disk, side by side",
			[]string{"593", "97 %", "99 %"}, 4, 3)
	case "groups":
		return b.scale(ctx, 1, 3, 5, 7, 9)
	case "recovery":
		return b.recover(ctx, 1, 3, 5)
	}
	return nil, fmt.Errorf("there is no experiment %q, but %s", name, strings.Join(Names, ", "))
}

// saturate puts more and more clients on stores of three members, one for each of the
// writers. They take turns, so that a machine that is busy for a while does not disturb
// one only. thesis has the most commands a second there, for each writer.
func (b *Bench) saturate(
	ctx context.Context, program, title string, thesis []string, sweep ...int,
) (*Experiment, error) {
	e := &Experiment{
		Name: program, Title: title, X: "commands a second", Y: "p90 latency, ms",
		Head: []string{"clients"},
	}
	var all []*stores
	for n, writer := range writers {
		s, err := b.newStores(ctx, program, n, 1, 3)
		if err != nil {
			return nil, err
		}
		defer s.end()
		all = append(all, s)
		e.Head = append(e.Head, writer+": a second", "p90, ms")
		e.Lines = append(e.Lines, Line{Name: "written down by " + writer})
	}
	for _, clients := range sweep {
		row := []any{clients}
		for n, s := range all {
			b.Tell("%s: %d clients, commands written down by %s", program, clients, writers[n])
			res, err := b.put(ctx, s.groups[0], hammer.Load{
				Clients: clients, Duration: b.Load, WarmUpMax: b.Load / 2,
			})
			if err != nil {
				return nil, err
			}
			rate, p90 := res.All.Throughput, millis(res.All.Latency.P90)
			row = append(row, rate, p90)
			e.Lines[n].add(rate, p90)
		}
		e.add(row...)
	}
	var most []float64
	for _, l := range e.Lines {
		most = append(most, l.most())
	}
	e.Shapes = byWriter(title+": most commands a second", thesis, most)
	return e, all[byLogger].checkLogger(ctx)
}

func millis(d time.Duration) float64 { return d.Seconds() * 1e3 }

const (
	// rateOfMany is how many commands a second each of many groups gets, so that the
	// processors of a small machine do for all of them.
	rateOfMany = 200
	// clientsOfMany is how many of these can be under way.
	clientsOfMany = 8
)

// scale has one logger record more and more groups. Each is offered a fixed rate, so it
// shows whether they keep up with that, and not how much they could do.
func (b *Bench) scale(ctx context.Context, sweep ...int) (*Experiment, error) {
	e := &Experiment{
		Name: "groups", Title: "One logger for many groups", X: "groups", Y: "commands a second",
		Head: []string{
			"groups", "offered a second", "carried out a second", "written down a second",
			"processors of the logger",
		},
		Lines: []Line{{Name: "carried out"}, {Name: "written down by the logger"}},
	}
	var groups []*group
	for range sweep[len(sweep)-1] {
		b.Tell("groups: starting number %d", len(groups)+1)
		g, err := b.newGroup(ctx, "kvstore", 1, false)
		if err != nil {
			return nil, err
		}
		defer g.end()
		groups = append(groups, g)
	}
	l, err := b.newLogger(ctx, groups...)
	if err != nil {
		return nil, err
	}
	defer end(l.Member)
	for _, n := range sweep {
		b.Tell("groups: %d on one logger", n)
		done, noted, used, err := b.loadMany(ctx, l, groups[:n])
		if err != nil {
			return nil, err
		}
		offered := n * rateOfMany
		e.add(n, offered, done, noted, used)
		e.Lines[0].add(float64(n), done)
		e.Lines[1].add(float64(n), noted)
		e.Shapes = []Shape{
			{
				fmt.Sprintf("%d groups on one logger, each offered %d commands a second: "+
					"the part carried out", n, rateOfMany),
				"no fixed rate", fmt.Sprintf("%.0f %%", 100*done/float64(offered)),
			},
			{
				"… of which the logger has written down when they are done", "99 %",
				fmt.Sprintf("%.0f %%", 100*noted/done),
			},
		}
	}
	return e, nil
}

// loadMany puts the same load on some groups, and returns how many commands they carried
// out in a second, how many of these the logger had written down when the load was over,
// and how much processor time it took for that.
func (b *Bench) loadMany(
	ctx context.Context, l *logger, groups []*group,
) (done, noted, used float64, err error) {
	from, err := l.sizes()
	before, usageErr := l.Usage()
	if err = errors.Join(err, usageErr); err != nil {
		return 0, 0, 0, err
	}
	began := time.Now()
	results, loadErr := b.putAll(ctx, groups, hammer.Load{
		Clients: clientsOfMany, Rate: rateOfMany, Duration: b.Load,
	})
	to, err := l.sizes()
	took := time.Since(began).Seconds()
	after, usageErr := l.Usage()
	if err = errors.Join(err, usageErr, loadErr); err != nil {
		return 0, 0, 0, err
	}
	for _, r := range results {
		done += float64(r.All.Done)
	}
	for i, id := range l.ids {
		n, err := countRecords(l.file(id), from[i], to[i])
		if err != nil {
			return 0, 0, 0, err
		}
		noted += float64(n)
	}
	return done / took, noted / took, (after.CPU - before.CPU).Seconds() / took, nil
}

// file is where a logger writes the commands of a group down.
func (l *logger) file(id string) string { return filepath.Join(l.Dir, "log-file-"+id+".log") }

// sizes are those of the files of all groups.
func (l *logger) sizes() (out []int64, err error) {
	for _, id := range l.ids {
		info, err := os.Stat(l.file(id))
		if err != nil {
			return nil, err
		}
		out = append(out, info.Size())
	}
	return out, nil
}

// countRecords counts the commands in a part of a file.
func countRecords(path string, from, to int64) (n int, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	for r := bufio.NewReader(io.NewSectionReader(f, from, to-from)); ; n++ {
		if _, err := command.ReadRecord(r); errors.Is(err, io.EOF) ||
			errors.Is(err, io.ErrUnexpectedEOF) { // the last one was being written
			return n, nil
		} else if err != nil {
			return n, err
		}
	}
}

// clientsOfOne load the group whose commands are got back.
const clientsOfOne = 8

// recover gets the commands of a longer and longer load back, from the store's own log
// and from a logger, and makes the state of them again.
func (b *Bench) recover(ctx context.Context, sweep ...int) (*Experiment, error) {
	e := &Experiment{
		Name: "recovery", Title: "Commands got back, and the state made of them",
		X: "commands", Y: "ms",
		Head: []string{
			"commands", "MB", "from the application, ms", "made a state, ms", "from the logger, ms",
			"made a state, ms",
		},
		Lines: []Line{
			{Name: "from the application"}, {Name: "from the logger"}, {Name: "made a state"},
		},
	}
	g, err := b.newGroup(ctx, "kvstore", 1, true)
	if err != nil {
		return nil, err
	}
	defer g.end()
	l, err := b.newLogger(ctx, g)
	if err != nil {
		return nil, err
	}
	defer end(l.Member)
	loaded := 0
	for _, until := range sweep {
		b.Tell("recovery: after %v of load", time.Duration(until)*b.Load)
		if _, err := b.put(ctx, g, hammer.Load{
			Clients: clientsOfOne, Duration: time.Duration(until-loaded) * b.Load,
		}); err != nil {
			return nil, err
		}
		loaded = until
		own, err := b.giveBack(ctx, g.log)
		if err != nil {
			return nil, err
		}
		recorded, err := b.giveBack(ctx, l.recovs[0])
		if err != nil {
			return nil, err
		}
		n := float64(own.commands)
		e.add(own.commands, float64(own.bytes)/1e6, millis(own.transfer), millis(own.install),
			millis(recorded.transfer), millis(recorded.install))
		e.Lines[0].add(n, millis(own.transfer))
		e.Lines[1].add(n, millis(recorded.transfer))
		e.Lines[2].add(n, millis(recorded.install))
		e.Shapes = []Shape{
			{
				"The commands come from a logger in",
				"0.8 to 1.2 times the time of the application",
				digits(recorded.transfer.Seconds()/own.transfer.Seconds()) + " times",
			},
			{
				"A state made of 100,000 commands takes", "410 ms",
				digits(millis(recorded.install)*1e5/n) + " ms",
			},
		}
	}
	return e, nil
}

// gotBack is a log that was sent, and made a state.
type gotBack struct {
	transfer, install time.Duration
	bytes, commands   int
}

// giveBack has raft-demo's recovery ask at an -hrecov address for all commands.
func (b *Bench) giveBack(ctx context.Context, at string) (got gotBack, err error) {
	text, err := exec.CommandContext(ctx, filepath.Join(b.Programs, "recovery"), "-recov",
		at).CombinedOutput()
	if err != nil {
		return got, fmt.Errorf("%w: %s", err, bytes.TrimSpace(text))
	}
	_, err = fmt.Sscanf(string(text), "Transfer Time (ns): %d\nInstall Time (ns): %d\n"+
		"State Size (bytes): %d\nNum of Commands: %d\n", &got.transfer, &got.install, &got.bytes,
		&got.commands)
	if err != nil {
		return got, fmt.Errorf("recovery said %q: %w", text, err)
	}
	return got, nil
}
