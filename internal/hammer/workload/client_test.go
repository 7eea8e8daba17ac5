package workload

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/hammer/checker"
)

// rejecting fails every write with an error.
type rejecting struct {
	keyValues
	err error
}

func (r rejecting) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	return nil, r.err
}

// TestFullStoresMayHaveWritten checks that a "no space" error has an unknown outcome, because etcd
// applies the write that exceeds its quota.
func TestFullStoresMayHaveWritten(t *testing.T) {
	conn, err := client.Open(client.Config{Endpoints: []string{"127.0.0.1:1"}}) // never used
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s := New(Config{Keys: 2, ValueMin: 16, ValueMax: 16, Verify: true}, []*client.Client{conn}, 1)
	c := s.Client(0)
	for n, want := range []struct {
		err     error
		outcome checker.Outcome
	}{
		{rpctypes.ErrGRPCNoSpace, checker.Unknown},
		{rpctypes.ErrGRPCRequestTooLarge, checker.Refused},
	} {
		c.kv = rejecting{err: want.err}
		if _, err := c.doPut(t.Context(), 0); err == nil || c.recorded[n].Outcome != want.outcome {
			t.Errorf("%v: outcome %d, want %d", err, c.recorded[n].Outcome, want.outcome)
		}
	}
}
