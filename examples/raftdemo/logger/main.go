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

const usage = `logger writes down every committed command of one or many groups, without a vote in them.

  go run ./examples/raftdemo/logger -id log0 -join :13000
  go run ./examples/raftdemo/logger -id log0 -raft :12010 -join :13000 -app diskstorage
  go run ./examples/raftdemo/logger -id log0,log1 -raft :12010,:12011 -join :13000,:13001 -hrecov :14000,:14001

The lists have a place for each group. "recovery" gets the commands back.

Flags:
`

// options are the flags: lists with a place for each group.
type options struct {
	id, raft, join, hrecov string
	app                    string // or one for all; "" is kvstore
	logFolder, dir         string
	archive                string // "" for one in logFolder
	export                 bool
	logMiB                 uint
	// configure, if set, changes the configuration of a member, and serving is told where
	// commands are given back: for tests.
	configure func(host.Config) host.Config
	serving   func(id string, at net.Addr)
}

func main() {
	var o options
	flag.StringVar(&o.id, "id", "", "names of this logger, one in each group (required)")
	flag.StringVar(&o.raft, "raft", ":12000",
		"where the members of each group reach it; with a host if they are on other machines")
	flag.StringVar(&o.join, "join", ":13000", "the -hjoin address of a member of each group")
	flag.StringVar(&o.hrecov, "hrecov", "", "where to give the commands of each group back")
	flag.StringVar(&o.app, "app", kvstore,
		"the program of each group, or of all: kvstore or diskstorage")
	flag.StringVar(&o.archive, "archive", "",
		"where everything is recorded: a directory, or s3://BUCKET/PREFIX; each group has a place "+
			"named by its id there (default \"archive\" in -logfolder)")
	flag.UintVar(&o.logMiB, "archive-log", 1024,
		"MiB of log that all groups together keep while the archive cannot be reached")
	flag.StringVar(&o.logFolder, "logfolder", "/tmp/",
		"directory for the files that raft-demo's tools read, log-file-ID.log")
	flag.BoolVar(&o.export, "export", true, "write these files besides")
	flag.StringVar(&o.dir, "dir", "checkpoints",
		"directory for what the member itself keeps, which gets one named by each id")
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

// logged is one of the groups.
type logged struct{ id, raft, join, hrecov, app string }

// The programs whose groups can be recorded.
const kvstore, diskstorage = "kvstore", "diskstorage"

// groups reads the lists.
func (o options) groups() ([]logged, error) {
	if o.id == "" {
		//lint:ignore ST1005 these are the words of the original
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
		return nil, fmt.Errorf("-hrecov %s: want an address for each of the %d ids", o.hrecov,
			len(ids))
	}
	apps, err := o.apps(len(ids))
	if err != nil {
		return nil, err
	}
	var out []logged
	for i := range ids {
		out = append(out, logged{ids[i], rafts[i], joins[i], recovs[i], apps[i]})
	}
	return out, nil
}

// apps reads -app for a number of groups.
func (o options) apps(groups int) ([]string, error) {
	apps := strings.Split(cmp.Or(o.app, kvstore), ",")
	if len(apps) == 1 {
		apps = slices.Repeat(apps, groups)
	}
	unknown := func(app string) bool { return app != kvstore && app != diskstorage }
	if len(apps) != groups || slices.ContainsFunc(apps, unknown) {
		return nil, fmt.Errorf("-app %s: want kvstore or diskstorage, once or for each of the "+
			"%d ids", o.app, groups)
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

// shared is what the recordings of all groups have in common.
type shared struct {
	place  archive.Store
	memory *archive.Budget
	// logBytes is how much of its log each member keeps while the place is away.
	logBytes int64
	failed   func(error)
}

// objectsAtOnce is how many objects are written at the same time, whatever the number of
// groups.
const objectsAtOnce = 2

// run records all groups until ctx ends or one cannot be recorded any more.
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

// member is the configuration of the member that records a group.
func (o options) member(g logged, all shared, state host.State) host.Config {
	address := g.raft
	if strings.HasPrefix(address, ":") {
		address = "127.0.0.1" + address
	}
	cfg := host.Config{
		ID: g.id, Address: address, Listen: g.raft, DataDir: o.dir, State: state,
		Records: true, Archive: &archive.Config{
			Store: archive.Below(all.place, g.id), Budget: all.memory, Interval: recordEvery,
			BaseLogBytes: baseLogBytes,
		},
	}
	cfg.Limits.LogArchiveBytes = all.logBytes
	if o.configure != nil {
		cfg = o.configure(cfg)
	}
	return cfg
}

const (
	// recordEvery is how long a command waits until it is in the archive.
	recordEvery = 100 * time.Millisecond
	// baseLogBytes is after how much log there is a new base state, which lets the
	// commands before it go once nobody needs them.
	baseLogBytes = 64 << 20
)

// record is a member of one group until ctx ends.
func (o options) record(ctx context.Context, g logged, all shared) (err error) {
	var file *export
	if o.export {
		path := filepath.Join(o.logFolder, "log-file-"+g.id+".log")
		if file, err = openExport(path, all.failed); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, file.log.Close()) }()
	}
	recorded, err := openRecording(ctx, all.place, g)
	if err != nil {
		return err
	}
	state, counted, err := o.state(ctx, g, recorded, file)
	if err != nil {
		return err
	}
	m, err := host.Open(o.member(g, all, state))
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
		s := &service{member: m, recording: recorded, asked: make(map[string]uint64)}
		running.Go(func() { accept(ctx, l, s.serve) })
		if o.serving != nil {
			o.serving(g.id, l.Addr())
		}
	}
	running.Go(func() { askToJoin(ctx, m, g) })
	running.Go(func() { count(ctx, g.id, counted) })
	select {
	case <-ctx.Done():
		return nil
	case <-m.Done():
		return m.Err()
	}
}

// state returns the state of the member that records a group, and where that counts its
// commands. file is nil for none.
func (o options) state(
	ctx context.Context, g logged, recorded *recording, file *export,
) (host.State, *atomic.Int64, error) {
	if g.app == diskstorage {
		w := &diskWrites{export: file}
		return host.OnDisk(w.apply), &w.recorded, nil
	}
	w := newWrites(file)
	if _, err := os.Stat(filepath.Join(o.dir, g.id)); err == nil {
		c, err := archive.Load(ctx, recorded.archive)
		if err != nil {
			return nil, nil, err
		}
		_, some := c.Newest()
		w.unarchived = !some
	}
	return host.InMemory(w), &w.recorded, nil
}

// askToJoin sends join requests until the member has a group.
func askToJoin(ctx context.Context, m *host.Member, g logged) {
	for ctx.Err() == nil {
		select {
		case <-m.Started():
			slog.Info("records a group", "id", g.id)
			return
		default:
		}
		if err := demo.RequestJoin(ctx, g.join, g.id, g.raft, false); err != nil {
			slog.Warn("not added to the group yet", "id", g.id, "join", g.join, "error", err)
		}
		select {
		case <-m.Started():
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
}

// accept serves connections until ctx ends.
func accept(ctx context.Context, l net.Listener, serve func(context.Context, net.Conn)) {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var running sync.WaitGroup
	defer running.Wait()
	for {
		conn, err := l.Accept()
		if ctx.Err() != nil {
			return
		}
		if err != nil { // no files are left, for example
			slog.Warn("no connection was taken", "error", err)
			time.Sleep(time.Second)
			continue
		}
		running.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			serve(ctx, conn)
		})
	}
}

// count writes to ID-throughput.out how many commands each second had.
func count(ctx context.Context, id string, recorded *atomic.Int64) {
	f, err := os.Create(id + "-throughput.out")
	if err != nil {
		slog.Error("no figures", "error", err)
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
