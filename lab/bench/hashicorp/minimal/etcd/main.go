package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

func main() {
	storage := raft.NewMemoryStorage()
	node := raft.StartNode(&raft.Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: storage,
		MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 256,
	}, []raft.Peer{{ID: 1}})
	defer node.Stop()
	go func() { check(node.Propose(context.Background(), []byte("+"))) }()
	ticks, n := time.Tick(10*time.Millisecond), 0
	for n == 0 {
		select {
		case <-ticks:
			node.Tick()
		case ready := <-node.Ready():
			check(storage.Append(ready.Entries))
			for _, e := range ready.CommittedEntries {
				if e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0 {
					n++
				}
			}
			node.Advance()
		}
	}
	fmt.Println(n)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
