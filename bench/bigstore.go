package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Parameters of the large-database benchmark.
const (
	bigKeys      = 1_000_000
	bigKeysQuick = 100_000
	bigKeySize   = 32
	// bigIdleTime is the idle time before memory is measured. The Go runtime and Kvorum return
	// unused memory to the OS only after a few minutes.
	bigIdleTime = 150 * time.Second
)

// bigRun is one run of the large-database benchmark on a single member.
type bigRun struct {
	// Keys is the key count that the member reports.
	Keys int64
	// LoadRate is in puts per second.
	LoadRate float64
	// Loaded is the member's resource usage after the load and the idle period.
	Loaded procs.Usage
	// StateBytes and LogBytes are disk usage, measured in allocated blocks.
	StateBytes int64
	LogBytes   int64
	// Clean and Killed are restarts after SIGTERM and after SIGKILL.
	Clean  restart
	Killed restart
}

// restart is one start of a member with existing data.
type restart struct {
	// FirstRead is the time from exec to the first successful linearizable read.
	FirstRead time.Duration
	// Usage is measured once the member is idle after that read.
	Usage procs.Usage
}

// measureIdleMillion repeats this sequence for each run: load a fresh member of each system, let
// them idle, and restart each one. Only one system is busy at a time.
func measureIdleMillion(ctx context.Context, s *session) error {
	keys, idle := bigKeys, bigIdleTime
	if s.quick {
		keys, idle = bigKeysQuick, time.Second
	}
	runs := map[string][]*bigRun{}
	for n := range s.runs {
		round, err := bigRound(ctx, s.partDir(), s.tools, s.subjects, keys, n, idle, s.progress)
		if err != nil {
			return err
		}
		for name, run := range round {
			runs[name] = append(runs[name], run)
		}
	}
	of := func(metric string, atMost float64, value func(*bigRun) float64) line {
		return line{
			Condition: fmt.Sprintf("one member, %d keys, idle for %.0f s", keys, idle.Seconds()),
			Metric:    metric, Format: "%.2f", AtMost: atMost, Values: valuesOf(runs, value),
		}
	}
	restarts := func(signal string, after func(*bigRun) restart) []line {
		return []line{
			of("restart after "+signal+" to first read, s", 0.25,
				func(r *bigRun) float64 { return after(r).FirstRead.Seconds() }),
			of("RSS after a restart from "+signal+", MiB", 0,
				func(r *bigRun) float64 { return mib(after(r).Usage.ResidentBytes) }),
			of("CPU for a restart from "+signal+", s", 0,
				func(r *bigRun) float64 { return after(r).Usage.CPU.Seconds() }),
		}
	}
	return s.record(slices.Concat(
		[]line{
			of("RSS, MiB", 0.6, func(r *bigRun) float64 { return mib(r.Loaded.ResidentBytes) }),
			of("disk, MiB", 0.5, func(r *bigRun) float64 { return mib(r.StateBytes + r.LogBytes) }),
			of("Raft log on disk, MiB", 0, func(r *bigRun) float64 { return mib(r.LogBytes) }),
		},
		restarts("SIGTERM", func(r *bigRun) restart { return r.Clean }),
		restarts("SIGKILL", func(r *bigRun) restart { return r.Killed }))...)
}

func bigRound(
	ctx context.Context, dir string, t *tools, subjects []subject, keys, n int,
	idle time.Duration, progress *progress,
) (map[string]*bigRun, error) {
	f, err := startFleet(ctx, dir, 1, subjects, progress)
	if err != nil {
		return nil, err
	}
	defer func() {
		f.stop()
		_ = os.RemoveAll(dir) // several rounds would fill a small disk
	}()
	out := map[string]*bigRun{}
	for _, name := range runOrder(f.names, n) {
		c := f.clusters[name]
		progress.step("%s: loading %d keys of %d bytes with values of %d bytes into one member",
			name, keys, bigKeySize, valueSize)
		loaded, err := puts(manyClients, manyConns, keys, bigKeySize, keys, valueSize).run(ctx,
			t.load, c, c.Endpoints())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		out[name] = &bigRun{LoadRate: loaded.Throughput}
		if _, err := f.settle(ctx); err != nil {
			return nil, err
		}
	}
	progress.step("idling for %v", idle)
	pause(ctx, idle)
	for _, name := range runOrder(f.names, n) {
		if err := out[name].measure(ctx, f, name, progress); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return out, nil
}

// measure records a loaded member's usage and restart times.
func (r *bigRun) measure(ctx context.Context, f *fleet, name string,
	progress *progress) (err error) {
	m := f.clusters[name].Members[0]
	if r.Loaded, err = m.Usage(); err != nil {
		return err
	}
	if r.Keys, err = countKeys(ctx, m.Client); err != nil {
		return err
	}
	if r.StateBytes, r.LogBytes, err = diskBytes(m.Dir); err != nil {
		return err
	}
	progress.step("%s: %d keys, %.0f MiB RSS; restarting", name, r.Keys,
		mib(r.Loaded.ResidentBytes))
	if err := m.Stop(time.Minute); err != nil {
		return err
	}
	if r.Clean, err = restartMember(ctx, f, name, progress, "SIGTERM"); err != nil {
		return err
	}
	if err := m.Kill(); err != nil {
		return err
	}
	r.Killed, err = restartMember(ctx, f, name, progress, "SIGKILL")
	return err
}

// restartMember starts a stopped member and times its first read.
func restartMember(
	ctx context.Context, f *fleet, name string, progress *progress, after string,
) (restart, error) {
	var r restart
	m := f.clusters[name].Members[0]
	began := time.Now()
	if err := m.Start(); err != nil {
		return r, err
	}
	if err := firstRead(ctx, m.Client); err != nil {
		return r, fmt.Errorf("after %s: %w; the log ends with:\n%s", after, err, m.LogTail())
	}
	r.FirstRead = time.Since(began)
	if _, err := f.settle(ctx); err != nil {
		return r, err
	}
	var err error
	r.Usage, err = m.Usage()
	progress.step("%-10s restart after %s: first linearizable read after %.2f s, %.0f MiB RSS",
		name, after, r.FirstRead.Seconds(), mib(r.Usage.ResidentBytes))
	return r, err
}

// Limits for the first read after a start.
const (
	firstReadMax   = 5 * time.Minute
	firstReadPause = 2 * time.Millisecond // between attempts
)

// firstRead retries a linearizable read until it succeeds.
func firstRead(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, firstReadMax)
	defer cancel()
	conn, err := dial(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	kv := pb.NewKVClient(conn)
	for {
		_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte{0}})
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("no linearizable read: %w", errors.Join(err, ctx.Err()))
		case <-time.After(firstReadPause):
		}
	}
}

// diskBytes returns a data directory's disk usage, separately for the Raft log and everything else.
func diskBytes(dir string) (state, log int64, err error) {
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return ignoreVanished(err)
		}
		info, err := d.Info()
		if err != nil {
			return ignoreVanished(err)
		}
		size := info.Size()
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			size = st.Blocks * 512
		}
		rel, err := filepath.Rel(dir, path)
		if isLog(rel) {
			log += size
		} else {
			state += size
		}
		return err
	})
	return state, log, err
}

// ignoreVanished drops the error of a file that was removed during the walk.
func ignoreVanished(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func isLog(path string) bool {
	for part := range strings.SplitSeq(filepath.ToSlash(filepath.Dir(path)), "/") {
		if part == "wal" || part == "log" || part == "raftlog" {
			return true
		}
	}
	return false
}
