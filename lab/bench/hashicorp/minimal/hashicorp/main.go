package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

type counter struct{ n int }

func (c *counter) Apply(*raft.Log) any                 { c.n++; return c.n }
func (c *counter) Snapshot() (raft.FSMSnapshot, error) { return &counter{c.n}, nil }
func (c *counter) Restore(r io.ReadCloser) error       { _, err := fmt.Fscan(r, &c.n); return err }
func (c *counter) Release()                            {}

func (c *counter) Persist(sink raft.SnapshotSink) error {
	if _, err := fmt.Fprint(sink, c.n); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func main() {
	cfg := raft.DefaultConfig()
	cfg.LocalID = "a"
	snapshots, err := raft.NewFileSnapshotStore("data", 2, os.Stderr)
	check(err)
	store, err := raftboltdb.NewBoltStore("data/raft.db")
	check(err)
	transport, err := raft.NewTCPTransport("localhost:50051", nil, 3, 10*time.Second, os.Stderr)
	check(err)
	r, err := raft.NewRaft(cfg, &counter{}, store, store, snapshots, transport)
	check(err)
	first := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: transport.LocalAddr()}}}
	if err := r.BootstrapCluster(first).Error(); !errors.Is(err, raft.ErrCantBootstrap) {
		check(err)
	}
	<-r.LeaderCh()
	applied := r.Apply(nil, 0)
	check(applied.Error())
	fmt.Println(applied.Response())
	check(r.Shutdown().Error())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
