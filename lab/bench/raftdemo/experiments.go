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

// Names lists the experiments in report order.
var Names = []string{"kvstore", "diskstorage", "kvstores", "diskstorages", "groups", "recovery"}

// Run runs the named experiment. With five-second workloads, it takes one to two minutes.
func (b *Bench) Run(ctx context.Context, name string) (*Experiment, error) {
	switch name {
	case "kvstore":
		return b.saturate(ctx, name, "In-memory store", []string{"2,250", "92 %", "90 %"}, 1, 4, 7,
			13, 19)
	case "diskstorage":
		return b.saturate(ctx, name, "On-disk store", []string{"285", "100 %", "100 %"}, 1, 4, 7)
	case "kvstores":
		return b.sideBySide(ctx, "kvstore", "Concurrent in-memory stores",
			[]string{"6,500", "95 %", "91 %"}, 4, 3)
	case "diskstorages":
		return b.sideBySide(ctx, "diskstorage", "Concurrent on-disk stores",
			[]string{"593", "97 %", "99 %"}, 4, 3)
	case "groups":
		return b.scale(ctx, 1, 3, 5, 7, 9)
	case "recovery":
		return b.recover(ctx, 1, 3, 5)
	}
	return nil, fmt.Errorf("unknown experiment %q; expected one of %s", name,
		strings.Join(Names, ", "))
}

// saturate measures a three-member store per logging mode with an increasing number of clients. The
// modes alternate, so that temporary noise does not affect only one. thesis holds the thesis's peak
// throughput for each mode.
func (b *Bench) saturate(
	ctx context.Context, program, title string, thesis []string, sweep ...int,
) (*Experiment, error) {
	e := &Experiment{
		Name: program, Title: title, X: "commands/s", Y: "p90 latency, ms",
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
		e.Head = append(e.Head, writer+", commands/s", "p90, ms")
		e.Lines = append(e.Lines, Line{Name: writer})
	}
	for _, clients := range sweep {
		row := []any{clients}
		for n, s := range all {
			b.Logf("%s: %d clients, %s", program, clients, writers[n])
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
	e.Shapes = byWriter(title+": peak commands/s", thesis, most)
	return e, all[byLogger].checkLogger(ctx)
}

func millis(d time.Duration) float64 { return d.Seconds() * 1e3 }

const (
	// scaleRate is the commands per second offered to each group, low enough for a small machine
	// to run them all.
	scaleRate = 200
	// scaleClients is the number of concurrent commands per group.
	scaleClients = 8
)

// scale measures a single logger process while it records the commands of more and more Raft
// groups. Each group receives commands at a fixed rate, so the result shows whether the groups and
// the logger keep up, not their peak throughput.
func (b *Bench) scale(ctx context.Context, sweep ...int) (*Experiment, error) {
	e := &Experiment{
		Name: "groups", Title: "One logger for many groups", X: "groups", Y: "commands/s",
		Head: []string{
			"groups", "offered/s", "executed/s", "logged/s",
			"logger CPU, cores",
		},
		Lines: []Line{{Name: "executed"}, {Name: "logged"}},
	}
	var groups []*group
	for range sweep[len(sweep)-1] {
		b.Logf("groups: starting group %d", len(groups)+1)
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
		b.Logf("groups: %d on one logger", n)
		done, logged, used, err := b.loadMany(ctx, l, groups[:n])
		if err != nil {
			return nil, err
		}
		offered := n * scaleRate
		e.add(n, offered, done, logged, used)
		e.Lines[0].add(float64(n), done)
		e.Lines[1].add(float64(n), logged)
		e.Shapes = []Shape{
			{
				fmt.Sprintf("%d groups on one logger, each offered %d commands/s: fraction "+
					"executed", n, scaleRate),
				"no fixed rate", fmt.Sprintf("%.0f %%", 100*done/float64(offered)),
			},
			{
				"… of which logged by the end of the run", "99 %",
				fmt.Sprintf("%.0f %%", 100*logged/done),
			},
		}
	}
	return e, nil
}

// loadMany runs the same workload on each group. It returns the commands executed per second, the
// commands logged per second by the end of the run, and the logger's CPU use in cores.
func (b *Bench) loadMany(
	ctx context.Context, l *logger, groups []*group,
) (done, logged, used float64, err error) {
	from, err := l.sizes()
	before, usageErr := l.Usage()
	if err = errors.Join(err, usageErr); err != nil {
		return 0, 0, 0, err
	}
	began := time.Now()
	results, loadErr := b.putAll(ctx, groups, hammer.Load{
		Clients: scaleClients, Rate: scaleRate, Duration: b.Load,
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
		logged += float64(n)
	}
	return done / took, logged / took, (after.CPU - before.CPU).Seconds() / took, nil
}

// file returns the path of the logger's export for a group.
func (l *logger) file(id string) string { return filepath.Join(l.Dir, "log-file-"+id+".log") }

// sizes returns the size of each group's export file.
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

// countRecords counts the commands in a byte range of a file.
func countRecords(path string, from, to int64) (n int, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	for r := bufio.NewReader(io.NewSectionReader(f, from, to-from)); ; n++ {
		if _, err := command.ReadRecord(r); errors.Is(err, io.EOF) ||
			errors.Is(err, io.ErrUnexpectedEOF) { // the last record was still being written
			return n, nil
		} else if err != nil {
			return n, err
		}
	}
}

// recoveryClients is the number of clients in the recovery experiment.
const recoveryClients = 8

// recover retrieves increasingly long command logs from the store itself and from a logger, and
// rebuilds the state from them.
func (b *Bench) recover(ctx context.Context, sweep ...int) (*Experiment, error) {
	e := &Experiment{
		Name: "recovery", Title: "Command transfer and state rebuild",
		X: "commands", Y: "ms",
		Head: []string{
			"commands", "MB", "from the application, ms", "rebuild, ms", "from the logger, ms",
			"rebuild, ms",
		},
		Lines: []Line{
			{Name: "from the application"}, {Name: "from the logger"}, {Name: "rebuild"},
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
		b.Logf("recovery: after %v of load", time.Duration(until)*b.Load)
		if _, err := b.put(ctx, g, hammer.Load{
			Clients: recoveryClients, Duration: time.Duration(until-loaded) * b.Load,
		}); err != nil {
			return nil, err
		}
		loaded = until
		own, err := b.runRecovery(ctx, g.log)
		if err != nil {
			return nil, err
		}
		recorded, err := b.runRecovery(ctx, l.recovs[0])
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
				"Transfer time from a logger, relative to the application",
				"0.8 to 1.2 times",
				digits(recorded.transfer.Seconds()/own.transfer.Seconds()) + " times",
			},
			{
				"Rebuild time per 100,000 commands", "410 ms",
				digits(millis(recorded.install)*1e5/n) + " ms",
			},
		}
	}
	return e, nil
}

// recoveryResult is the output of one recovery run.
type recoveryResult struct {
	transfer, install time.Duration
	bytes, commands   int
}

// runRecovery runs the recovery program to retrieve all commands from an -hrecov address.
func (b *Bench) runRecovery(ctx context.Context, at string) (got recoveryResult, err error) {
	text, err := exec.CommandContext(ctx, filepath.Join(b.Programs, "recovery"), "-recov",
		at).CombinedOutput()
	if err != nil {
		return got, fmt.Errorf("%w: %s", err, bytes.TrimSpace(text))
	}
	_, err = fmt.Sscanf(string(text), "Transfer Time (ns): %d\nInstall Time (ns): %d\n"+
		"State Size (bytes): %d\nNum of Commands: %d\n", &got.transfer, &got.install, &got.bytes,
		&got.commands)
	if err != nil {
		return got, fmt.Errorf("unexpected recovery output %q: %w", text, err)
	}
	return got, nil
}
