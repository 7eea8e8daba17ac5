package raftdemo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/demo"
	"github.com/kvorum/kvorum/examples/raftdemo/load"
	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness/programs"
)

const (
	// startTimeout bounds the wait for a process to join its group.
	startTimeout = time.Minute
	// startPoll is the interval between checks.
	startPoll = 50 * time.Millisecond
	// keys and valueBytes match the thesis.
	keys, valueBytes = 1_000_000, 1024
)

// Build compiles the programs in examples/raftdemo and returns their directory.
func Build(ctx context.Context, repo string) (dir string, err error) {
	b := programs.Builder{Repo: repo, Out: filepath.Join(repo, "lab", "bench", ".build", "raftdemo")}
	for _, name := range []string{"kvstore", "diskstorage", "logger", "recovery"} {
		built, err := b.Build(ctx, "examples/raftdemo", name, "./"+name)
		if err != nil {
			return "", err
		}
		dir = filepath.Dir(built)
	}
	return dir, nil
}

// Bench configures and runs the experiments.
type Bench struct {
	// Programs is the directory returned by Build. Dir receives the programs' files.
	Programs, Dir string
	// Load is the measurement time for each workload.
	Load time.Duration
	// Logf receives progress messages and command errors.
	Logf func(format string, args ...any)

	started int // number of processes started
}

// start runs a program in its own directory.
func (b *Bench) start(program string, args ...string) (*procs.Member, error) {
	b.started++
	name := fmt.Sprintf("%s%d", program, b.started)
	dir := filepath.Join(b.Dir, name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	m := &procs.Member{
		Name: name, Dir: dir, Log: filepath.Join(dir, "output"),
		Command: append([]string{filepath.Join(b.Programs, program)}, args...),
	}
	return m, m.Start()
}

// group is a running replicated store.
type group struct {
	program string
	members []*procs.Member
	clients []string // client addresses
	join    string   // address for join requests
	log     string   // address that serves the first member's command log
}

// newGroup starts a group and waits until all members are voters. Reads are replicated, as in
// raft-demo, so that all members do the same work.
func (b *Bench) newGroup(ctx context.Context, program string, size int, log bool) (*group, error) {
	at, err := procs.FreePorts(2 + 2*size)
	if err != nil {
		return nil, err
	}
	g := &group{program: program, join: at[0], log: at[1]}
	for n := range size {
		id, client, raft := fmt.Sprintf("member%d", n), at[2+2*n], at[3+2*n]
		args := []string{"-id", id, "-port", client, "-raft", raft, "-logreads"}
		if n == 0 {
			args = append(args, "-hjoin", g.join)
		} else {
			args = append(args, "-join", g.join)
		}
		if log {
			args = append(args, "-logfolder", ".")
		}
		if log && n == 0 && program == "kvstore" {
			args = append(args, "-hrecov", g.log)
		}
		m, err := b.start(program, args...)
		if err == nil {
			g.members, g.clients = append(g.members, m), append(g.clients, client)
			err = await(ctx, m, func(ctx context.Context) error {
				return demo.RequestJoin(ctx, g.join, id, raft, true)
			})
		}
		if err != nil {
			g.end()
			return nil, err
		}
	}
	return g, nil
}

// await retries until try succeeds, the process exits or startTimeout elapses.
func await(ctx context.Context, m *procs.Member, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(startPoll):
		case <-m.Done():
			return fmt.Errorf("%s exited: %s", m.Name, m.LastLine())
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready after %v: %w; last output: %s", m.Name, startTimeout,
				err, m.LastLine())
		}
	}
}

func (g *group) end() { end(g.members...) }

// end kills processes. Their data is no longer needed.
func end(all ...*procs.Member) {
	for _, m := range all {
		_ = m.Kill()
	}
}

// logger is a running logger process.
type logger struct {
	*procs.Member
	ids    []string
	recovs []string // -hrecov address for each group
}

// newLogger starts one logger for the groups and waits until it records all of them.
func (b *Bench) newLogger(ctx context.Context, groups ...*group) (*logger, error) {
	at, err := procs.FreePorts(2 * len(groups))
	if err != nil {
		return nil, err
	}
	rafts, recovs := at[:len(groups)], at[len(groups):]
	l := &logger{recovs: recovs}
	var joins, apps []string
	for n, g := range groups {
		l.ids, joins = append(l.ids, fmt.Sprintf("log%d", n)), append(joins, g.join)
		apps = append(apps, g.program)
	}
	list := func(of []string) string { return strings.Join(of, ",") }
	l.Member, err = b.start("logger", "-id", list(l.ids), "-raft", list(rafts), "-join",
		list(joins), "-hrecov", list(recovs), "-app", list(apps), "-logfolder", ".")
	if err != nil {
		return nil, err
	}
	for _, at := range recovs { // it responds once it has joined the group
		if err := await(ctx, l.Member, func(ctx context.Context) error {
			_, err := b.runRecovery(ctx, at)
			return err
		}); err != nil {
			end(l.Member)
			return nil, err
		}
	}
	return l, nil
}

// putAll runs a workload on all groups concurrently.
func (b *Bench) putAll(
	ctx context.Context, groups []*group, l hammer.Load,
) ([]*hammer.Result, error) {
	results, errs := make([]*hammer.Result, len(groups)), make([]error, len(groups))
	var loads sync.WaitGroup
	for i, g := range groups {
		loads.Go(func() { results[i], errs[i] = b.put(ctx, g, l) })
	}
	loads.Wait()
	return results, errors.Join(errs...)
}

// put runs a workload as raft-demo's clients do: each command goes to all members, and the response
// arrives over UDP.
func (b *Bench) put(ctx context.Context, g *group, l hammer.Load) (*hammer.Result, error) {
	res, err := load.Run(ctx, load.Config{
		Addresses: g.clients, LocalIP: "127.0.0.1", Keys: keys, ValueBytes: valueBytes, Seed: 1,
	}, l)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return nil, err
	}
	for _, e := range res.Errors {
		b.Logf("%d commands failed: %s", e.Count, e.Text)
	}
	if res.All.Done == 0 {
		return nil, fmt.Errorf("no command succeeded; last output of %s: %s", g.members[0].Name,
			g.members[0].LastLine())
	}
	return res, nil
}
