package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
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
)

// bigRun is one run of the large-database benchmark on a single member.
type bigRun struct {
	// Keys is the key count that the member reports.
	Keys int64
	// LoadRate is in puts per second.
	LoadRate float64
	// Loaded is the member's resource usage after the load.
	Loaded procs.Usage
	// StateBytes and LogBytes are disk usage, measured in allocated blocks.
	StateBytes int64
	LogBytes   int64
	// Restart is the time from exec to the first linearizable read, after a graceful shutdown.
	Restart time.Duration
}

func bigRound(
	ctx context.Context, dir string, t *tools, subjects []subject, keys int, progress *progress,
) (map[string]*bigRun, error) {
	f, err := startFleet(ctx, dir, 1, subjects, progress)
	if err != nil {
		return nil, err
	}
	defer f.stop()
	out := map[string]*bigRun{}
	for _, name := range f.names {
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
	for _, name := range f.names {
		if err := out[name].measure(ctx, f, name, progress); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return out, nil
}

// measure records a loaded member's usage and restart time.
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
	began := time.Now()
	if err := m.Start(); err != nil {
		return err
	}
	if err := firstRead(ctx, m.Client); err != nil {
		return fmt.Errorf("%w; the log ends with:\n%s", err, m.LogTail())
	}
	r.Restart = time.Since(began)
	_, err = f.settle(ctx)
	return err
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
