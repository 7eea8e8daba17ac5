package autopilot

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

const (
	writers       = 4
	writeInterval = 20 * time.Millisecond
)

// startLoad writes a new key with every put.
func startLoad(c *harness.Cluster) *load.Writes {
	var clients [writers]*client.Client
	for i := range clients {
		clients[i] = connect(c.Members...)
	}
	return load.Start(c.T.Context(), c.T, load.Config{
		Writers: writers, Interval: writeInterval, Timeout: 2 * time.Second,
		Write: func(ctx context.Context, writer, n int) (load.Write, error) {
			key := fmt.Sprintf("load/%d/%08d", writer, n)
			value := fmt.Sprintf("%0100s", key)
			resp, err := clients[writer].Put(ctx,
				&pb.PutRequest{Key: []byte(key), Value: []byte(value)})
			if err != nil {
				return load.Write{}, err
			}
			return load.Write{Key: key, Value: value, Revision: resp.Header.Revision}, nil
		},
	})
}
