package autopilot

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/interop/harness"
)

const (
	writers       = 4
	writeInterval = 20 * time.Millisecond
)

// load writes a new key with every put.
type load struct {
	*harness.Load
	c *cluster
}

func startLoad(c *cluster) *load {
	var clients [writers]*client.Client
	for i := range clients {
		clients[i] = c.client()
	}
	return &load{c: c, Load: harness.StartLoad(c.t.Context(), c.t, harness.LoadConfig{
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
	})}
}

// awaitProgress waits for more acknowledged puts.
func (l *load) awaitProgress() {
	l.c.t.Helper()
	must(l.c.t, l.Await(l.c.t.Context(), patience, 5*writers))
}

// verify stops the load and checks that every member has every acknowledged put.
func (l *load) verify() {
	t := l.c.t
	l.Stop()
	for _, m := range l.c.members {
		var pairs []*mvccpb.KeyValue
		conn := l.c.client(m)
		req := &pb.RangeRequest{Key: []byte("load/"), RangeEnd: []byte("load0"), Limit: 10000}
		for more := true; more; {
			resp, err := conn.Range(t.Context(), req)
			must(t, err)
			if pairs, more = append(pairs, resp.Kvs...), resp.More; more {
				req.Key = fmt.Appendf(nil, "%s\x00", pairs[len(pairs)-1].Key)
			}
		}
		must(t, l.CheckPuts(m.name, pairs))
	}
	t.Logf("%d acknowledged puts checked on each member", len(l.Acked()))
}
