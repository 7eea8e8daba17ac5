package kubeload

import (
	"reflect"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client"
)

// FuzzEventsMatchProtobuf checks the in-place decoder against the generated one.
func FuzzEventsMatchProtobuf(f *testing.F) {
	seed, _ := proto.Marshal(&pb.WatchResponse{WatchId: 1, Events: []*mvccpb.Event{
		{Kv: &mvccpb.KeyValue{Value: []byte("v"), CreateRevision: 2, ModRevision: 5, Version: 3}},
		{Kv: &mvccpb.KeyValue{ModRevision: 6}, PrevKv: &mvccpb.KeyValue{}},
	}})
	f.Add(seed)
	f.Add(seed[:len(seed)-1])
	f.Fuzz(func(t *testing.T, data []byte) {
		var got, want []event
		w := watch{
			request: &pb.WatchCreateRequest{}, onCreated: func() {}, onProgress: func() {},
			onEvent: func(e event) error { got = append(got, e); return nil },
		}
		_ = w.handle(data) // must not panic
		var r pb.WatchResponse
		if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, &r) != nil {
			return
		}
		for _, e := range r.Events {
			want = append(want, event{
				append([]byte(nil), e.Kv.GetValue()...), e.Kv.GetModRevision(), e.Kv.GetVersion(),
				e.PrevKv != nil,
			})
		}
		got = nil
		canonical, _ := proto.Marshal(&r)
		err := w.handle(canonical)
		if want != nil && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Errorf("got %v (%v), want %v", got, err, want)
		}
	})
}

func TestWatchesSkipUnavailableMembers(t *testing.T) {
	c, _ := newCluster(t)
	down, err := client.Dial("unix://"+t.TempDir()+"/absent", client.Config{})
	must(t, err)
	defer down.Close()
	c.members = []*grpc.ClientConn{down, c.members[0]}
	must(t, c.Start(t.Context()))
	must(t, c.Client(0).(*worker).update(t.Context(), nodes))
	if r := c.Stop(); r.WatchEvents != APIServers || r.Error != "" {
		t.Errorf("got %+v, want one event per API server", r)
	}
}
