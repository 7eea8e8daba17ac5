package kubeload

import (
	"context"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/stats"
)

// payloadCounter counts the message bytes that a connection receives.
type payloadCounter struct{ atomic.Int64 }

func (*payloadCounter) TagRPC(c context.Context, _ *stats.RPCTagInfo) context.Context   { return c }
func (*payloadCounter) TagConn(c context.Context, _ *stats.ConnTagInfo) context.Context { return c }
func (*payloadCounter) HandleConn(context.Context, stats.ConnStats)                     {}

func (p *payloadCounter) HandleRPC(_ context.Context, s stats.RPCStats) {
	if in, ok := s.(*stats.InPayload); ok {
		p.Add(int64(in.Length))
	}
}

func TestListsOfTheLargestPods(t *testing.T) {
	c, _ := newCluster(t)
	c.PodBytes, c.Lists = LargestPod, []string{ListRange, ListStream, ListKeys}
	must(t, c.Grow(t.Context(), 1+fillObjects, func(int, int) {}))
	var streamed payloadCounter
	member, err := grpc.NewClient(c.members[0].Target(), grpc.WithStatsHandler(&streamed),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	defer member.Close()
	c.members[0] = member
	for n, want := range []string{kindList, kindListStream, kindListKeys} {
		c.requests.Store(int64(n * listEvery))
		if kind, err := c.Client(0).Do(t.Context()); kind != want || err != nil || isWrite(kind) {
			t.Errorf("list %d: got %s, want the read %s (%v)", n, kind, want, err)
		}
	}
	if pods := streamed.Load() / LargestPod; pods != fillObjects {
		t.Errorf("streamed the bytes of %d pods, want %d", pods, fillObjects)
	}
}
