package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/demo"
	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/archive/place"
)

const usage = `logger joins one or more groups as a non-voting member and records every committed command.

  go run ./examples/raftdemo/logger -id log0 -join :13000
  go run ./examples/raftdemo/logger -id log0 -raft :12010 -join :13000 -app diskstorage
  go run ./examples/raftdemo/logger -id log0,log1 -raft :12010,:12011 -join :13000,:13001 -hrecov :14000,:14001

Comma-separated lists have one element per group. Use "recovery" to retrieve the commands.

Flags:
`

// options holds the flags. Lists have one element per group.
type options struct {
	id, raft, join, hrecov string
	app                    string // may be one value for all groups; "" means kvstore
	logFolder, dir         string
	archive                string // "" means a directory in logFolder
	export                 bool
	logMiB                 uint
	// Test hooks: configure modifies a member's configuration, and serving is called with each
	// -hrecov address.
	configure func(host.Config) host.Config
	serving   func(id string, at net.Addr)
}

func main() {
	var o options
	flag.StringVar(&o.id, "id", "", "member name of this logger in each group (required)")
	flag.StringVar(&o.raft, "raft", ":12000",
		"peer listen address for each group; include the host if peers run on other machines")
	flag.StringVar(&o.join, "join", ":13000", "the -hjoin address of a member of each group")
	flag.StringVar(&o.hrecov, "hrecov", "", "listen address for recovery requests, for each group")
	flag.StringVar(&o.app, "app", kvstore,
		"program that each group runs, or one value for all: kvstore or diskstorage")
	flag.StringVar(&o.archive, "archive", "",
		"backup location, a directory or s3://BUCKET/PREFIX, with a prefix for each -id (default "+
			"\"archive\" in -logfolder)")
	flag.UintVar(&o.logMiB, "archive-log", 1024,
		"total MiB of Raft log that the groups retain while the archive is unreachable")
	flag.StringVar(&o.logFolder, "logfolder", "/tmp/",
		"directory for the export files that raft-demo's tools read, log-file-ID.log")
	flag.BoolVar(&o.export, "export", true, "write the export files in addition to the archive")
	flag.StringVar(&o.dir, "dir", "checkpoints",
		"data directory; each group uses a subdirectory named after its -id")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "logger:", err)
		os.Exit(1)
	}
}

// groupConfig holds the flag values for one group.
type groupConfig struct{ id, raft, join, hrecov, app string }

// The programs whose groups can be recorded.
const kvstore, diskstorage = "kvstore", "diskstorage"

// groups splits the list flags into one groupConfig per group.
func (o options) groups() ([]groupConfig, error) {
	if o.id == "" {
		//lint:ignore ST1005 the text matches raft-demo
		return nil, errors.New("Must set a logger ID: give -id, such as -id log0")
	}
	ids, rafts, joins := strings.Split(o.id, ","), strings.Split(o.raft, ","),
		strings.Split(o.join, ",")
	recovs := strings.Split(o.hrecov, ",")
	if o.hrecov == "" {
		recovs = make([]string, len(ids))
	}
	for _, list := range [][]string{ids, rafts, joins} {
		if len(list) != len(ids) || !distinct(list) {
			return nil, fmt.Errorf("must run with the same number of unique IDs, raft and join "+
				"addrs: got -id %s -raft %s -join %s", o.id, o.raft, o.join)
		}
	}
	if len(recovs) != len(ids) || o.hrecov != "" && !distinct(recovs) {
		return nil, fmt.Errorf("-hrecov %s: expected an address for each of the %d IDs", o.hrecov,
			len(ids))
	}
	apps, err := o.apps(len(ids))
	if err != nil {
		return nil, err
	}
	var out []groupConfig
	for i := range ids {
		out = append(out, groupConfig{ids[i], rafts[i], joins[i], recovs[i], apps[i]})
	}
	return out, nil
}

// apps expands -app to one value per group.
func (o options) apps(groups int) ([]string, error) {
	apps := strings.Split(cmp.Or(o.app, kvstore), ",")
	if len(apps) == 1 {
		apps = slices.Repeat(apps, groups)
	}
	unknown := func(app string) bool { return app != kvstore && app != diskstorage }
	if len(apps) != groups || slices.ContainsFunc(apps, unknown) {
		return nil, fmt.Errorf("-app %s: expected kvstore or diskstorage, once or for each of "+
			"the %d IDs", o.app, groups)
	}
	return apps, nil
}

func distinct(list []string) bool {
	seen := make(map[string]bool)
	for _, text := range list {
		if text == "" || seen[text] {
			return false
		}
		seen[text] = true
	}
	return true
}

// shared holds the resources that all groups share.
type shared struct {
	place  archive.Store
	memory *archive.Budget
	// logBytes is how much Raft log each member retains while the backup location is unreachable.
	logBytes int64
	failed   func(error)
}

// objectsAtOnce limits concurrent archive writes across all groups.
const objectsAtOnce = 2

// run records all groups until ctx is canceled or one of them fails.
func run(ctx context.Context, o options) error {
	groups, err := o.groups()
	if err != nil {
		return err
	}
	if o.archive == "" {
		o.archive = filepath.Join(o.logFolder, "archive")
	}
	to, err := place.Open(o.archive, "", true)
	if err != nil {
		return fmt.Errorf("-archive: %w", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	all := shared{
		place: to, memory: archive.NewBudget(objectsAtOnce),
		logBytes: int64(max(o.logMiB, 1)) << 20 / int64(len(groups)), failed: cancel,
	}
	var running sync.WaitGroup
	for _, g := range groups {
		running.Go(func() {
			if err := o.record(ctx, g, all); err != nil {
				cancel(fmt.Errorf("%s: %w", g.id, err))
			}
		})
	}
	<-ctx.Done()
	running.Wait()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// member returns the configuration of the learner that records a group.
func (o options) member(g groupConfig, all shared, state host.State) host.Config {
	address := g.raft
	if strings.HasPrefix(address, ":") {
		address = "127.0.0.1" + address
	}
	cfg := host.Config{
		ID: g.id, Address: address, Listen: g.raft, DataDir: o.dir, State: state,
		Records: true, Archive: &archive.Config{
			Store: archive.Below(all.place, g.id), Budget: all.memory, Interval: recordEvery,
			BaseLogBytes: baseLogBytes, Advice: o.reuseAdvice(g),
		},
	}
	cfg.SkipDivergenceCheck = true // the logger does not run the group's state machine
	cfg.Limits.LogArchiveBytes = all.logBytes
	if o.configure != nil {
		cfg = o.configure(cfg)
	}
	return cfg
}

const (
	// recordEvery is the interval at which commands are flushed to the archive.
	recordEvery = 100 * time.Millisecond
	// baseLogBytes is the amount of log between base snapshots. Commands before a base snapshot can
	// be discarded once no member needs them.
	baseLogBytes = 64 << 20
	// maxJoinPause bounds the pause between join requests.
	maxJoinPause = 4 * time.Second
)

// record runs a learner in one group until ctx is canceled.
func (o options) record(ctx context.Context, g groupConfig, all shared) (err error) {
	failed := func(err error) { all.failed(fmt.Errorf("%s: %w", g.id, err)) }
	if err := demo.ClaimData(o.dir, g.id); err != nil {
		return err
	}
	recorded, err := openRecording(ctx, all.place, g)
	if err != nil {
		return err
	}
	catalog, err := archive.Load(ctx, recorded.archive)
	if err != nil {
		return err
	}
	_, archived := catalog.Newest()
	_, err = os.Stat(filepath.Join(o.dir, g.id))
	hasData := !errors.Is(err, os.ErrNotExist)
	path := filepath.Join(o.logFolder, "log-file-"+g.id+".log")
	if !hasData && !archived {
		if err := startOver(ctx, recorded, path); err != nil {
			return err
		}
	}
	var file *export
	if o.export {
		if file, err = openExport(path, all.failed); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, file.log.Close()) }()
	}
	state, counted := newState(g, file, hasData && !archived)
	cfg := o.member(g, all, state)
	cfg.ServerOptions = append(cfg.ServerOptions, o.guardArchive(g, catalog.Last(), failed))
	if hasData {
		cfg.Dial = dialOwnGroup(cfg)
	}
	m, err := demo.Open(cfg, "-dir")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.Close()) }()
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	if g.hrecov != "" {
		l, err := net.Listen("tcp", g.hrecov)
		if err != nil {
			return fmt.Errorf("-hrecov: %w", err)
		}
		s := &service{member: m, recording: recorded, requested: make(map[string]uint64)}
		running.Go(func() { accept(ctx, l, s.serve) })
		if o.serving != nil {
			o.serving(g.id, l.Addr())
		}
	}
	running.Go(func() {
		if err := o.joinGroup(ctx, m, g); err != nil {
			failed(err)
		}
	})
	running.Go(func() { count(ctx, g.id, counted) })
	select {
	case <-ctx.Done():
		return nil
	case <-m.Done():
		return m.Err()
	}
}

// newState returns the learner's state machine and its command counter. file is nil if the export
// is disabled. unarchived reports that the learner has data but its archive is empty.
func newState(g groupConfig, file *export, unarchived bool) (host.State, *atomic.Int64) {
	if g.app == diskstorage {
		w := &diskWrites{export: file}
		return host.OnDisk(w.apply), &w.recorded
	}
	w := newWrites(file)
	w.unarchived = unarchived
	return host.InMemory(w), &w.recorded
}

// joinGroup sends join requests until one succeeds. A learner that already has a group also sends
// them, to verify that -join leads to that group. It records its group in the meantime.
func (o options) joinGroup(ctx context.Context, m *host.Member, g groupConfig) error {
	for pause := time.Second; ; pause = min(2*pause, maxJoinPause) {
		err := demo.RequestJoin(ctx, g.join, g.id, g.raft, false)
		if isOtherGroup(err) {
			return o.reuseError(g, "the data directory "+filepath.Join(o.dir, g.id))
		}
		if err == nil || ctx.Err() != nil {
			break
		}
		slog.Warn("join request failed; retrying", "id", g.id, "join", g.join, "error", err)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	select {
	case <-m.Started():
		// Commands before the first base snapshot are not recorded individually.
		if m.Archive().Wait(ctx, 1) == nil {
			slog.Info("recording a group", "id", g.id)
		}
	case <-ctx.Done():
	}
	return nil
}

// accept serves connections until ctx is canceled.
func accept(ctx context.Context, l net.Listener, serve func(context.Context, net.Conn)) {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var running sync.WaitGroup
	defer running.Wait()
	for {
		conn, err := l.Accept()
		if ctx.Err() != nil {
			return
		}
		if err != nil { // for example, out of file descriptors
			slog.Warn("failed to accept a connection; retrying", "error", err)
			time.Sleep(time.Second)
			continue
		}
		running.Go(func() {
			defer conn.Close()
			// Leave time for an error response: a closed connection would look like an empty log.
			defer context.AfterFunc(ctx, func() {
				_ = conn.SetDeadline(time.Now().Add(time.Second))
			})()
			serve(ctx, conn)
		})
	}
}

// count writes the commands per second to ID-throughput.out.
func count(ctx context.Context, id string, recorded *atomic.Int64) {
	f, err := os.Create(id + "-throughput.out")
	if err != nil {
		slog.Error("failed to create the throughput file", "error", err)
		return
	}
	defer f.Close()
	every := time.NewTicker(time.Second)
	defer every.Stop()
	for {
		select {
		case <-every.C:
			fmt.Fprintln(f, recorded.Swap(0))
		case <-ctx.Done():
			return
		}
	}
}
