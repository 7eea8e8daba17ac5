package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/kvorum/kvorum/host"
)

const (
	// warmUp is how long a workload runs before measurement starts.
	warmUp = 2 * time.Second
	// settleInterval is how often a member checks whether the cluster is complete.
	settleInterval = 100 * time.Millisecond
)

// counter is the state machine that both systems replicate.
type counter struct{ n int64 }

func (c *counter) add(command []byte) (int64, error) {
	by, err := strconv.ParseInt(string(command), 10, 64)
	c.n += by
	return c.n, err
}

// group is a running member of either system.
type group interface {
	// leads reports whether this member is the leader of a complete cluster.
	leads() bool
	// propose adds 1 and returns the sum once the command is applied locally.
	propose() (int64, error)
}

func runMember(o options, system string, i int, addresses []string) error {
	dir := filepath.Join(o.dir, strconv.Itoa(i))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	open := map[string]func(string, int, []string) (group, error){
		"kvorum": openKvorum, "hashicorp": openHashicorp,
	}[system]
	g, err := open(dir, i, addresses)
	if err != nil {
		return err
	}
	for !g.leads() {
		time.Sleep(settleInterval)
	}
	acknowledged := int64(0)
	for text := range strings.SplitSeq(o.goroutines, ",") {
		n, err := strconv.Atoi(text)
		if err != nil {
			return err
		}
		r, done, err := load(g, n, o.duration)
		if err != nil {
			return err
		}
		// Check that the state contains exactly the acknowledged commands.
		acknowledged += done + 1
		if sum, err := g.propose(); err != nil || sum != acknowledged {
			return fmt.Errorf("%d commands were acknowledged, but the state machine counted %d "+
				"(%v)", acknowledged,
				sum, err)
		}
		if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
			return err
		}
	}
	select {} // until it is killed
}

// load runs n goroutines that each propose and wait for the result. It also returns the total
// number of acknowledged commands.
func load(g group, n int, duration time.Duration) (r result, done int64, err error) {
	from := time.Now().Add(warmUp)
	to := from.Add(duration)
	took := make([][]time.Duration, n)
	errs := make([]error, n)
	var acknowledged atomic.Int64
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() {
			for {
				began := time.Now()
				if began.After(to) {
					return
				}
				if _, errs[i] = g.propose(); errs[i] != nil {
					return
				}
				acknowledged.Add(1)
				if ended := time.Now(); began.After(from) && ended.Before(to) {
					took[i] = append(took[i], ended.Sub(began))
				}
			}
		})
	}
	running.Wait()
	for _, err := range errs {
		if err != nil {
			return r, 0, err
		}
	}
	all := slices.Concat(took...)
	if len(all) == 0 {
		return r, 0, fmt.Errorf("no command completed within %v", duration)
	}
	slices.Sort(all)
	return result{
		Goroutines: n, PerSecond: float64(len(all)) / duration.Seconds(), P50: all[len(all)/2],
		P99: all[len(all)*99/100],
	}, acknowledged.Load(), nil
}

type kvorumGroup struct{ *host.Member }

// kvorumCounter adapts counter to host.StateMachine.
type kvorumCounter struct{ counter }

func (c *kvorumCounter) Apply(command []byte) ([]byte, error) {
	n, err := c.add(command)
	return strconv.AppendInt(nil, n, 10), err
}
func (c *kvorumCounter) Snapshot(w io.Writer) error { _, err := fmt.Fprint(w, c.n); return err }
func (c *kvorumCounter) Restore(r io.Reader) error  { _, err := fmt.Fscan(r, &c.n); return err }

func openKvorum(dir string, i int, addresses []string) (group, error) {
	cfg := host.Config{
		ID: strconv.Itoa(i), Address: addresses[i], DataDir: dir, Bootstrap: i == 0,
		State: host.InMemory(&kvorumCounter{}), Logger: slog.New(slog.DiscardHandler),
	}
	if i > 0 {
		cfg.Join = addresses[:1]
	}
	m, err := host.Open(cfg)
	return kvorumGroup{m}, err
}

func (g kvorumGroup) leads() bool {
	voters := 0
	for _, p := range g.Members() {
		if !p.Learner {
			voters++
		}
	}
	return voters == members && g.IsLeader()
}

func (g kvorumGroup) propose() (int64, error) {
	sum, err := g.Propose(context.Background(), []byte("1"))
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(sum), 10, 64)
}

type hashicorpGroup struct{ *raft.Raft }

// hashicorpCounter adapts counter to raft.FSM.
type hashicorpCounter struct{ counter }

func (c *hashicorpCounter) Apply(l *raft.Log) any {
	n, err := c.add(l.Data)
	if err != nil {
		return err
	}
	return n
}

func (c *hashicorpCounter) Snapshot() (raft.FSMSnapshot, error) { return snapshot(c.n), nil }

func (c *hashicorpCounter) Restore(r io.ReadCloser) error {
	_, err := fmt.Fscan(r, &c.n)
	return err
}

type snapshot int64

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := fmt.Fprint(sink, int64(s)); err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

func (snapshot) Release() {}

func openHashicorp(dir string, i int, addresses []string) (group, error) {
	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(strconv.Itoa(i))
	cfg.LogOutput = io.Discard
	store, err := raftboltdb.NewBoltStore(filepath.Join(dir, "raft.db"))
	if err != nil {
		return nil, err
	}
	snapshots, err := raft.NewFileSnapshotStore(dir, 2, io.Discard)
	if err != nil {
		return nil, err
	}
	transport, err := raft.NewTCPTransport(addresses[i], nil, 3, 10*time.Second, io.Discard)
	if err != nil {
		return nil, err
	}
	r, err := raft.NewRaft(cfg, &hashicorpCounter{}, store, store, snapshots, transport)
	if err != nil {
		return nil, err
	}
	if i > 0 {
		return hashicorpGroup{r}, nil // it learns the membership from the leader
	}
	var all raft.Configuration
	for j, a := range addresses {
		all.Servers = append(all.Servers, raft.Server{
			ID: raft.ServerID(strconv.Itoa(j)), Address: raft.ServerAddress(a),
		})
	}
	return hashicorpGroup{r}, r.BootstrapCluster(all).Error()
}

func (g hashicorpGroup) leads() bool {
	return g.State() == raft.Leader && g.VerifyLeader().Error() == nil
}

func (g hashicorpGroup) propose() (int64, error) {
	f := g.Apply([]byte("1"), 0)
	if err := f.Error(); err != nil {
		return 0, err
	}
	sum, ok := f.Response().(int64)
	if !ok {
		return 0, fmt.Errorf("the state machine returned %v", f.Response())
	}
	return sum, nil
}
