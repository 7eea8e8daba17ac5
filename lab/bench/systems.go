package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness/programs"
)

// members is the size of each measured cluster.
const members = 3

// subject is a system under comparison: its name in the tables and how to start it.
type subject struct {
	name   string
	system procs.System
}

// Names of the two systems in the results. With --self, a second etcd runs as kvorumName.
const kvorumName, etcdName = "kvorum", "etcd"

// tools holds the executables that a benchmark uses.
type tools struct {
	subject, peer subject
	// builder builds the further programs of a part.
	builder programs.Builder
}

// prepare builds both systems. With self, the subject is etcd too.
func prepare(ctx context.Context, self bool, progress *progress) (*tools, error) {
	repo, err := programs.FindRepo()
	if err != nil {
		return nil, err
	}
	b := programs.Builder{Repo: repo, Out: filepath.Join(repo, "lab", "bench", ".build")}
	t := &tools{builder: b}
	progress.step("building etcd")
	etcd, err := b.Etcd(ctx)
	if err != nil {
		return nil, err
	}
	t.peer = subject{etcdName, procs.Etcd(etcd)}
	t.subject = subject{kvorumName, procs.Etcd(etcd)}
	if !self {
		progress.step("building kvorum")
		b.Tags = "grpcnotrace" // as in the Makefile; a smaller program starts faster
		kvorum, err := b.Kvorum(ctx)
		if err != nil {
			return nil, err
		}
		t.subject = subject{kvorumName, procs.Kvorum(kvorum)}
	}
	for _, s := range t.subjects() {
		if err := evict(s.system.Command[0]); err != nil {
			return nil, fmt.Errorf("failed to evict %s from the page cache: %w", s.name, err)
		}
	}
	return t, nil
}

// subjects returns the two systems being compared.
func (t *tools) subjects() []subject { return []subject{t.subject, t.peer} }

// evict removes an executable from the page cache. The kernel maps a file that was just written in
// larger pieces than one that it reads from disk, so RSS would otherwise depend on the file's age.
func evict(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	// Only clean pages are evicted. A read-only file system may reject the sync with EINVAL.
	if err := f.Sync(); err != nil && !errors.Is(err, unix.EINVAL) {
		return err
	}
	return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}

// fleet is the set of clusters that run during a measurement. Only one is under load at a time.
type fleet struct {
	names    []string
	clusters map[string]*procs.Cluster
	progress *progress
}

// startFleet starts size members of each subject below dir.
func startFleet(
	ctx context.Context, dir string, size int, subjects []subject, progress *progress,
) (*fleet, error) {
	f := &fleet{clusters: map[string]*procs.Cluster{}, progress: progress}
	for i, s := range subjects {
		progress.step("starting %d member(s) of %s", size, s.name)
		c, err := procs.Start(ctx, procs.Config{
			System: s.system,
			Size:   size,
			Dir:    filepath.Join(dir, fmt.Sprintf("%d-%s", i, s.system.Name)),
		})
		if err != nil {
			f.stop()
			return nil, err
		}
		f.names = append(f.names, s.name)
		f.clusters[s.name] = c
	}
	return f, nil
}

// stop kills all clusters.
func (f *fleet) stop() {
	for _, c := range f.clusters {
		c.Kill()
	}
}

// Limits for the wait for an idle machine.
const (
	quietWindow = 300 * time.Millisecond
	quietCPU    = 30 * time.Millisecond // maximum CPU time per window
	quietMax    = 15 * time.Second      // after this, the run starts anyway

	// CPU steal shows only under load, so it is probed with a busy loop of this length.
	hostProbe = 500 * time.Millisecond
	// maxStealFraction is the maximum acceptable fraction of CPU steal during a run.
	maxStealFraction = 0.1
	hostPause        = 5 * time.Second
)

// whenQuiet calls run once the machine is idle. A measured run that suffers CPU steal is repeated
// while patience remains. It reports whether the last run was undisturbed.
func (f *fleet) whenQuiet(
	ctx context.Context, what string, counts bool, run func() error,
) (quiet bool, err error) {
	for {
		if quiet, err = f.settle(ctx); err != nil {
			return quiet, err
		}
		before, began := readHost(), time.Now()
		err = run()
		taken := readHost().stolenSince(before)
		if err != nil || !counts || taken <= maxStealFraction {
			return quiet, err
		}
		if f.progress.patience <= 0 {
			return false, nil
		}
		f.progress.patience -= time.Since(began)
		f.progress.step("%s repeating: CPU steal was %.0f %%",
			what, 100*taken)
	}
}

// settle waits until the servers have finished their background work (flushes, compactions) and CPU
// steal is low, so that neither affects the next run. It reports whether that happened in time.
func (f *fleet) settle(ctx context.Context) (bool, error) {
	deadline := time.Now().Add(quietMax)
	before, err := f.cpu()
	if err != nil {
		return false, err
	}
	for time.Now().Before(deadline) {
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case <-time.After(quietWindow):
		}
		now, err := f.cpu()
		if err != nil {
			return false, err
		}
		if now-before <= quietCPU*time.Duration(len(f.clusters)) {
			return f.awaitHost(ctx)
		}
		before = now
	}
	return false, nil
}

// awaitHost waits until CPU steal is low, while patience remains.
func (f *fleet) awaitHost(ctx context.Context) (bool, error) {
	for {
		before, began := readHost(), time.Now()
		var busy sync.WaitGroup
		for range runtime.GOMAXPROCS(0) {
			busy.Go(func() {
				for time.Since(began) < hostProbe {
				}
			})
		}
		busy.Wait()
		taken := readHost().stolenSince(before)
		if taken <= maxStealFraction {
			return true, nil
		}
		if f.progress.patience <= 0 {
			return false, nil
		}
		f.progress.step("CPU steal is %.0f %%; waiting up to %v", 100*taken,
			f.progress.patience.Round(time.Second))
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case <-time.After(hostPause):
		}
		f.progress.patience -= time.Since(began)
	}
}

func (f *fleet) cpu() (time.Duration, error) {
	var sum time.Duration
	for _, name := range f.names {
		u, err := f.clusters[name].Usage()
		if err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
		sum += u.CPU
	}
	return sum, nil
}
