package autopilot

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/lab/harness"
)

const (
	writers       = 4
	writeInterval = 20 * time.Millisecond
)

// startLoad writes a new key with every put.
func startLoad(c *harness.Cluster) *harness.Load {
	var clients [writers]*client.Client
	for i := range clients {
		clients[i] = connect(c.Members...)
	}
	return harness.StartLoad(c.T.Context(), c.T, harness.LoadConfig{
		Writers: writers, Interval: writeInterval, Timeout: 2 * time.Second,
		Write: func(ctx context.Context, writer, n int) (harness.Write, error) {
			key := fmt.Sprintf("load/%d/%08d", writer, n)
			value := fmt.Sprintf("%0100s", key)
			resp, err := clients[writer].Put(ctx,
				&pb.PutRequest{Key: []byte(key), Value: []byte(value)})
			if err != nil {
				return harness.Write{}, err
			}
			return harness.Write{Key: key, Value: value, Revision: resp.Header.Revision}, nil
		},
	})
}
