// Command dragonboat is a minimal replicated counter on dragonboat. That library requires another
// version of Pebble, so measure.sh builds this program in a temporary module.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"time"

	"github.com/lni/dragonboat/v3"
	"github.com/lni/dragonboat/v3/config"
	sm "github.com/lni/dragonboat/v3/statemachine"
)

type counter struct{ n uint64 }

func (c *counter) Update([]byte) (sm.Result, error) { c.n++; return sm.Result{Value: c.n}, nil }
func (c *counter) Lookup(any) (any, error)          { return c.n, nil }
func (c *counter) Close() error                     { return nil }

func (c *counter) SaveSnapshot(w io.Writer, _ sm.ISnapshotFileCollection, _ <-chan struct{}) error {
	_, err := fmt.Fprint(w, c.n)
	return err
}

func (c *counter) RecoverFromSnapshot(r io.Reader, _ []sm.SnapshotFile, _ <-chan struct{}) error {
	_, err := fmt.Fscan(r, &c.n)
	return err
}

func main() {
	const address = "localhost:50051"
	host, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		NodeHostDir: "data", RTTMillisecond: 10, RaftAddress: address,
	})
	check(err)
	defer host.Stop()
	check(host.StartCluster(map[uint64]string{1: address}, false,
		func(_, _ uint64) sm.IStateMachine { return &counter{} },
		config.Config{NodeID: 1, ClusterID: 1, ElectionRTT: 10, HeartbeatRTT: 1}))
	for range time.Tick(10 * time.Millisecond) {
		if _, elected, _ := host.GetLeaderID(1); elected {
			break
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	result, err := host.SyncPropose(ctx, host.GetNoOPSession(1), []byte("+"))
	check(err)
	fmt.Println(result.Value)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
