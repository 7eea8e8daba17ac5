package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
)

const (
	// MaxSize is the maximum number of members in a lab.
	MaxSize = 9
	// minReadyTimeout is how long a restarted member may take to become ready. On a slow machine,
	// the timeout is readyTimeoutFactor times the duration of the initial start.
	minReadyTimeout    = 25 * time.Second
	readyTimeoutFactor = 10
)

// Config describes the cluster to start.
type Config struct {
	// Program and Flags are those of harness.Config.
	Program, Flags []string
	Size           int
	// Seed determines which packets the network faults affect.
	Seed uint64
	// Power enables power cuts, which require volumes that take a moment to create.
	Power bool
}

// Lab is a running cluster. Except for Endpoints, its methods must be called from one goroutine.
type Lab struct {
	dir     string
	lock    closer
	cluster *harness.Cluster
	network network // nil if network namespaces are unavailable
	disks   []storage
	proxies []*Proxy
	freezer *freezer // nil until Can is called for it, or if unavailable
	// missing holds the reason why each unavailable facility is unavailable.
	missing map[need]error
	// readyTimeout is how long a restarted member may take to become ready.
	readyTimeout time.Duration
	// mayExit marks the members whose disk has had an error fault since they started, and which may
	// therefore exit at any time. crashes holds the last log lines of other members that exited and
	// were restarted.
	mayExit map[int]bool
	crashes []string
}

type closer interface{ Close() error }

// network connects the members of a lab.
type network interface {
	harness.Network
	// Break applies a fault to a member's packets. The action "" clears it.
	Break(member int, action string)
	Close()
}

// storage is the disk of one member.
type storage interface {
	// Break applies a fault to the disk. The action "" clears it.
	Break(action string)
	// Full reports whether the disk is really out of space, regardless of injected faults.
	Full() bool
	// Cut cuts the power; the member must be suspended. Restore restores the power if it was cut;
	// the member must have exited.
	Cut() error
	Restore() error
	Close() error
	// Keep is like Close, but leaves the data in the member's directory.
	Keep() error
}

// errSingleMember explains why a single member has no network faults: they affect only peer
// traffic.
var errSingleMember = errors.New("a single member has no peer network")

// Start creates a lab and waits until all members are ready.
func Start(ctx context.Context, cfg Config) (l *Lab, err error) {
	if cfg.Size < 1 || cfg.Size > MaxSize {
		return nil, fmt.Errorf("invalid number of members %d: expected 1 to %d", cfg.Size, MaxSize)
	}
	l = &Lab{missing: map[need]error{}, readyTimeout: minReadyTimeout, mayExit: map[int]bool{}}
	if l.dir, l.lock, err = makeDir(); err != nil {
		return nil, err
	}
	if err := l.start(ctx, cfg); err != nil {
		return nil, errors.Join(fmt.Errorf("failed to start the lab cluster: %w", err), l.Close())
	}
	return l, nil
}

func (l *Lab) start(ctx context.Context, cfg Config) error {
	laid := harness.Config{Program: cfg.Program, Flags: cfg.Flags, Size: cfg.Size, MayExit: true}
	n, err := newNetwork(cfg.Size, cfg.Seed)
	if l.missing[ofNetwork] = err; err == nil {
		l.network, laid.Network = n, n
	}
	if cfg.Size == 1 && err == nil {
		l.missing[ofNetwork] = errSingleMember
	}
	if l.cluster, err = harness.Configure(ctx, l.dir, laid); err != nil {
		return err
	}
	l.makeDisks(cfg.Power)
	began := time.Now()
	if err := l.cluster.Launch(ctx); err != nil {
		return err
	}
	l.readyTimeout = max(minReadyTimeout, readyTimeoutFactor*time.Since(began))
	if l.network == nil {
		return nil
	}
	for _, m := range l.cluster.Members {
		d, err := openProxy("127.0.0.1:0", func(ctx context.Context) (net.Conn, error) {
			return l.network.Dial(ctx, m.Client)
		})
		if err != nil {
			return err
		}
		l.proxies = append(l.proxies, d)
	}
	return nil
}

// makeDisks gives either every member a faulty disk, or none.
func (l *Lab) makeDisks(power bool) {
	for _, m := range l.cluster.Members {
		d, err := newStorage(m.Dir, power)
		if err != nil && power { // retry without support for power cuts
			l.missing[ofPower], power = err, false
			d, err = newStorage(m.Dir, false)
		}
		if err != nil {
			for _, made := range l.disks {
				err = errors.Join(err, made.Close())
			}
			l.disks, l.missing[ofDisk] = nil, err
			l.missing[ofPower] = cmp.Or(l.missing[ofPower], err)
			return
		}
		l.disks = append(l.disks, d)
	}
	if !power && l.missing[ofPower] == nil {
		l.missing[ofPower] = errors.New("power cuts were not enabled for this run")
	}
}

func (l *Lab) startMember(m int) error {
	delete(l.mayExit, m)
	return l.cluster.Members[m].Start()
}

// Endpoints returns the client addresses in member order.
func (l *Lab) Endpoints() []string {
	if l.network == nil {
		return l.cluster.Addresses()
	}
	var all []string
	for _, d := range l.proxies {
		all = append(all, d.Address())
	}
	return all
}

// Members returns the members' names and client URLs. The URLs say http://, because any
// certificates in the environment are meant for another cluster.
func (l *Lab) Members() (names, urls []string, err error) {
	for i, address := range l.Endpoints() {
		names, urls = append(names, l.cluster.Members[i].Name), append(urls, "http://"+address)
	}
	return names, urls, nil
}

// Dir returns the directory that contains the members' logs and, after Keep, their data.
func (l *Lab) Dir() string { return l.dir }

// Close kills all members and removes everything that the lab created.
func (l *Lab) Close() error {
	if err := l.end(storage.Close); err != nil {
		// do not delete through a mount that is still active
		return errors.Join(err, l.lock.Close())
	}
	return errors.Join(l.lock.Close(), os.RemoveAll(l.dir))
}

// Keep is like Close, but leaves the members' data and logs in Dir. It removes the lock file even
// after an error, because RemoveStale deletes directories that have an unlocked one.
func (l *Lab) Keep() error {
	err := l.end(storage.Keep)
	path := filepath.Join(l.dir, lockFile)
	removed := os.Remove(path)
	err = errors.Join(err, l.lock.Close())
	if removed != nil { // Windows cannot remove an open file
		removed = os.Remove(path)
	}
	return errors.Join(err, removed)
}

// end kills all members, and releases each disk with the given function.
func (l *Lab) end(disk func(storage) error) error {
	for _, d := range l.proxies {
		d.Close()
	}
	if l.cluster != nil {
		for m := range l.disks { // a process that is blocked on a disk cannot exit
			l.disks[m].Break("")
		}
		l.cluster.KillAll()
	}
	var errs []error
	for _, d := range l.disks {
		errs = append(errs, disk(d))
	}
	if l.network != nil {
		l.network.Close()
	}
	if l.freezer != nil {
		errs = append(errs, l.freezer.close())
	}
	return errors.Join(errs...)
}
