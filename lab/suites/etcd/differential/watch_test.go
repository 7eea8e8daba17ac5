package differential

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/kvorum/kvorum/lab/harness"
)

// watchStream is a watch stream to one member. It records each response with its header revision.
// Responses with events are grouped by watcher, because etcd serves the watchers of one revision in
// random order.
type watchStream struct {
	s      *script
	stream grpc.BidiStreamingClient[pb.WatchRequest, pb.WatchResponse]
	cancel context.CancelFunc
	events map[int64][]string // responses with events, by watcher
	count  int                // the number of events in them
	others []string           // responses without events, in order
	err    error
}

func (s *script) watch(member int) *watchStream {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	stream, err := pb.NewWatchClient(s.side.conns[member]).Watch(ctx)
	return &watchStream{
		s: s, stream: stream, cancel: cancel, events: make(map[int64][]string), err: err,
	}
}

func (w *watchStream) create(r *pb.WatchCreateRequest) {
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
}

func (w *watchStream) send(r *pb.WatchRequest) {
	if w.err == nil {
		w.err = w.stream.Send(r)
	}
}

// receive reads until it has the given numbers of events and other responses.
func (w *watchStream) receive(events, others int) {
	for w.err == nil && (w.count < events || len(w.others) < others) {
		var r *pb.WatchResponse
		if r, w.err = w.stream.Recv(); w.err != nil {
			return
		}
		w.take(r)
	}
}

func (w *watchStream) take(r *pb.WatchResponse) {
	if w.count += len(r.Events); len(r.Events) > 0 {
		w.events[r.WatchId] = append(w.events[r.WatchId], render(r, nil))
	} else {
		w.others = append(w.others,
			fmt.Sprintf("id %d, revision %d, created %v, canceled %v, compact revision %d, "+
				"reason %q",
				r.WatchId, r.Header.GetRevision()-w.s.base, r.Created, r.Canceled,
				relative(r.CompactRevision, w.s.base), r.CancelReason))
	}
}

func relative(revision, base int64) int64 {
	if revision == 0 {
		return 0
	}
	return revision - base
}

// end closes the stream and records everything received.
func (w *watchStream) end(label string) {
	w.cancel()
	var out []string
	for id, events := range w.events {
		out = append(out, fmt.Sprintf("watcher %d:\n    %s", id, strings.Join(events, "\n    ")))
	}
	slices.Sort(out)
	if w.err != nil {
		out = append(out, "error: "+status.Convert(w.err).Message())
	}
	w.s.record(label, strings.Join(append(w.others, out...), "\n  "))
}

func TestWatchEvents(t *testing.T) {
	compare(t, func(s *script) {
		kv := s.side.client
		put := func(key, value string) clientv3.Op { return clientv3.OpPut(key, value) }
		s.op(kv, "before", put("w/a", "0"))
		w := s.watch(0)
		catchUp(s.ctx, s.side.kv(0))
		w.create(&pb.WatchCreateRequest{Key: []byte("w/a")})
		w.create(&pb.WatchCreateRequest{Key: []byte("w/"), RangeEnd: []byte("w0"), PrevKv: true})
		w.create(&pb.WatchCreateRequest{
			Key: []byte("w/"), RangeEnd: []byte("w0"),
			Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT},
		})
		w.create(&pb.WatchCreateRequest{
			Key: []byte("w/b"), RangeEnd: []byte{0},
			Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE},
		})
		w.create(&pb.WatchCreateRequest{Key: []byte("w/a"), WatchId: 42, StartRevision: s.base + 3})
		w.receive(0, 5)
		s.op(kv, "put", put("w/a", "1"))
		s.op(kv, "txn",
			clientv3.OpTxn(nil,
				[]clientv3.Op{put("w/b", "1"), put("w/a", "2"), clientv3.OpDelete("w/c")}, nil))
		s.op(kv, "delete", clientv3.OpDelete("w/", clientv3.WithPrefix()))
		s.op(kv, "put again", put("w/a", "3"))
		s.op(kv, "elsewhere", put("x", "1"))
		// per watcher: key a; the prefix; deletions only; puts from w/b on; key a from a later
		// revision
		w.receive(4+2+4+2+1+1+3, 5)
		w.send(&pb.WatchRequest{
			RequestUnion: &pb.WatchRequest_ProgressRequest{
				ProgressRequest: &pb.WatchProgressRequest{},
			},
		})
		w.receive(0, 6)
		w.send(&pb.WatchRequest{
			RequestUnion: &pb.WatchRequest_CancelRequest{
				CancelRequest: &pb.WatchCancelRequest{WatchId: 1},
			},
		})
		w.receive(0, 7)
		w.end("live watchers")
	})
}

// TestWatchConcurrentWrites commits many revisions together. Each must arrive in its own response,
// and in revision order across watchers. etcd does that for up to 128 unread responses.
func TestWatchConcurrentWrites(t *testing.T) {
	const watchers, writes = 2, 60
	compare(t, func(s *script) {
		w := s.watch(1)
		for range watchers {
			w.create(&pb.WatchCreateRequest{Key: []byte("k")})
		}
		w.receive(0, watchers)
		s.record("puts", fmt.Sprint(s.side.putMany(s.ctx, []byte("k"), writes)))
		var order []int64
		for w.err == nil && w.count < watchers*writes {
			var r *pb.WatchResponse
			if r, w.err = w.stream.Recv(); w.err == nil {
				w.take(r)
				order = append(order, r.Header.Revision)
			}
		}
		s.record("revisions", fmt.Sprint(order))
		w.end("responses")
	})
}

// TestWatchAcrossAuthChanges has two watchers on one stream of clientv3, of which one loses its
// permission.
func TestWatchAcrossAuthChanges(t *testing.T) {
	compareOn(t, ownPair(t, 1, "--bcrypt-cost=4"), func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		check := func(_ any, err error) {
			if err != nil {
				t.Errorf("%s: %v", s.side.name, err)
			}
		}
		connect := func(user string) *clientv3.Client {
			return harness.Connect(t, clientv3.Config{
				Endpoints: s.side.cluster.Addresses(), Username: user, Password: user,
			})
		}
		c := s.side.client
		for _, name := range []string{"root", "app"} {
			check(c.UserAdd(ctx, name, name))
			check(c.RoleAdd(ctx, name))
			check(c.UserGrantRole(ctx, name, name))
		}
		const read = clientv3.PermissionType(clientv3.PermRead)
		check(c.RoleGrantPermission(ctx, "app", "a", "", read))
		check(c.RoleGrantPermission(ctx, "app", "b", "", read))
		check(c.AuthEnable(ctx))
		root, app := connect("root"), connect("app")
		watches := map[string]clientv3.WatchChan{"a": app.Watch(ctx, "a"), "b": app.Watch(ctx, "b")}
		write := func(key string) {
			check(root.Put(ctx, key, "v"))
			r, open := <-watches[key]
			if !open {
				t.Errorf("%s: the watch of %s ended without an error", s.side.name, key)
			}
			s.record(key, fmt.Sprint(r.Events, r.Err()))
		}
		check(root.UserChangePassword(ctx, "app", "app"))
		write("a")
		write("b")
		check(root.RoleRevokePermission(ctx, "app", "a", ""))
		s.expectDifference("watch-lost-permission")
		write("a")
		write("b")
	})
}

func TestWatchPast(t *testing.T) {
	compare(t, func(s *script) {
		kv := s.side.client
		for i := range 6 {
			s.op(kv, "put", clientv3.OpPut("p/a", fmt.Sprint(i)))
		}
		s.op(kv, "delete", clientv3.OpDelete("p/a"))
		s.op(kv, "put", clientv3.OpPut("p/b", "1"))
		catchUp(s.ctx, s.side.kv(1))
		w := s.watch(1)
		w.create(&pb.WatchCreateRequest{
			Key: []byte("p/"), RangeEnd: []byte("p0"), StartRevision: s.base + 1, PrevKv: true,
		})
		w.create(&pb.WatchCreateRequest{Key: []byte("p/a"), StartRevision: s.base + 6})
		w.receive(8+2, 2)
		w.end("from the past")
		if _, err := kv.Compact(s.ctx, s.base+7); err != nil {
			s.record("compact", err.Error())
		}
		catchUp(s.ctx, s.side.kv(1))
		w = s.watch(1)
		w.create(&pb.WatchCreateRequest{
			Key: []byte("p/"), RangeEnd: []byte("p0"), StartRevision: s.base + 6,
		})
		w.receive(0, 2)
		w.create(&pb.WatchCreateRequest{
			Key: []byte("p/"), RangeEnd: []byte("p0"), StartRevision: s.base + 7, PrevKv: true,
		})
		w.receive(2, 3)
		w.end("around a compaction")
	})
}

func TestWatchRejected(t *testing.T) {
	compare(t, func(s *script) {
		w := s.watch(2)
		w.create(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")})
		w.create(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("b")})
		w.create(&pb.WatchCreateRequest{Key: []byte("b"), StartRevision: -1})
		w.create(&pb.WatchCreateRequest{Key: []byte("b"), WatchId: 5})
		w.create(&pb.WatchCreateRequest{Key: []byte("b"), WatchId: 5})
		w.create(&pb.WatchCreateRequest{})
		w.send(&pb.WatchRequest{})
		w.send(&pb.WatchRequest{
			RequestUnion: &pb.WatchRequest_CancelRequest{
				CancelRequest: &pb.WatchCancelRequest{WatchId: 77},
			},
		})
		w.send(&pb.WatchRequest{
			RequestUnion: &pb.WatchRequest_CancelRequest{
				CancelRequest: &pb.WatchCancelRequest{WatchId: 5},
			},
		})
		w.receive(0, 7)
		w.end("rejected requests")
	})
}

func progress() *pb.WatchRequest {
	return &pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
	}
}

func cancelWatch(id int64) *pb.WatchRequest {
	return &pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CancelRequest{
			CancelRequest: &pb.WatchCancelRequest{WatchId: id},
		},
	}
}

// TestWatchProgressBeforeTheStart requests progress while a watcher's start revision is in the
// future. There must be no response, as the response to a later cancellation confirms. The
// watcher does not set ProgressNotify, which allows a server to notify it at any time.
func TestWatchProgressBeforeTheStart(t *testing.T) {
	compare(t, func(s *script) {
		catchUp(s.ctx, s.side.kv(0))
		w := s.watch(0)
		w.send(progress()) // no watchers yet
		w.create(&pb.WatchCreateRequest{Key: []byte("f/a"), WatchId: 3, StartRevision: s.base + 1})
		w.receive(0, 1)
		w.send(progress())
		w.create(&pb.WatchCreateRequest{Key: []byte("f/a"), WatchId: 4})
		w.receive(0, 2)
		w.send(cancelWatch(4))
		w.receive(0, 3)
		s.op(s.side.client, "put", clientv3.OpPut("f/b", "1"))
		catchUp(s.ctx, s.side.kv(0))
		w.send(progress())
		w.receive(0, 4)
		w.end("progress and a start in the future")
	})
}

// TestWatchFragments checks that an oversized response is fragmented at the same points, and only
// for watchers that allow it.
func TestWatchFragments(t *testing.T) {
	compare(t, func(s *script) {
		const keys = 5
		value := strings.Repeat("v", 700<<10)
		for i := range keys {
			if _, err := s.side.client.Put(s.ctx, fmt.Sprintf("g/%d", i), value); err != nil {
				s.record("put", err.Error())
			}
		}
		catchUp(s.ctx, s.side.kv(1))
		for _, fragment := range []bool{true, false} {
			w := s.watch(1)
			w.create(&pb.WatchCreateRequest{
				Key: []byte("g/"), RangeEnd: []byte("g0"), PrevKv: true, Fragment: fragment,
			})
			w.receive(0, 1)
			if fragment {
				if _, err := s.side.client.Delete(s.ctx, "g/", clientv3.WithPrefix()); err != nil {
					s.record("delete", err.Error())
				}
			} else {
				w.create(&pb.WatchCreateRequest{
					Key: []byte("g/"), RangeEnd: []byte("g0"), PrevKv: true,
					StartRevision: s.base + keys + 1,
				})
			}
			var pieces []string
			for have := 0; have < keys; {
				r, err := w.stream.Recv()
				if err != nil {
					pieces = append(pieces, status.Convert(err).Message())
					break
				}
				if r.Created {
					continue
				}
				have += len(r.Events)
				pieces = append(pieces,
					fmt.Sprintf("%d events at %d, fragment %v", len(r.Events),
						r.Header.Revision-s.base, r.Fragment))
			}
			w.cancel()
			s.record(fmt.Sprintf("a large response, fragments allowed: %v", fragment),
				strings.Join(pieces, "\n  "))
		}
	})
}

// TestWatchAsKubernetes uses clientv3 as an API server does: it watches from a known revision with
// previous values and a required leader, writes in transactions, polls for progress, and watches
// from a compacted revision.
func TestWatchAsKubernetes(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(s.ctx), stepTimeout)
		defer cancel()
		c := s.side.client
		key := "registry/pods/a"
		guarded := func(key, value string, rev int64) int64 {
			resp, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=",
				rev)).Then(clientv3.OpPut(key, value)).Else(clientv3.OpGet(key)).Commit()
			if err != nil {
				s.record("txn", err.Error())
				return 0
			}
			return resp.Header.Revision
		}
		rev := guarded(key, "1", 0)
		events := c.Watch(ctx, "registry/", clientv3.WithPrefix(), clientv3.WithRev(rev+1),
			clientv3.WithPrevKV(), clientv3.WithProgressNotify())
		rev = guarded(key, "2", rev)
		guarded("registry/pods/b", "1", 0)
		if _, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=",
			rev)).Then(clientv3.OpDelete(key)).Commit(); err != nil {
			s.record("delete", err.Error())
		}
		last := guarded("elsewhere", "1", 0)
		var got []string
		for len(got) < 3 {
			resp, ok := <-events
			if !ok || resp.Err() != nil {
				got = append(got, fmt.Sprint(resp.Err()), "", "")
			}
			for _, e := range resp.Events {
				text := prototext.Format(&pb.WatchResponse{
					Events: []*mvccpb.Event{(*mvccpb.Event)(e)},
				})
				got = append(got, fmt.Sprintf("%v create %v modify %v: %s", e.Type, e.IsCreate(),
					e.IsModify(), strings.Join(strings.Fields(text), " ")))
			}
		}
		s.record("events", strings.Join(got, "\n  "))
		s.record("progress", fmt.Sprint(s.progressAt(ctx, events, last)-last))
		if _, err := c.Compact(ctx, last); err != nil {
			s.record("compact", err.Error())
		}
		for i := range s.side.conns {
			catchUp(s.ctx, s.side.kv(i))
		}
		old := c.Watch(ctx, "registry/", clientv3.WithPrefix(), clientv3.WithRev(last-2),
			clientv3.WithCreatedNotify())
		for resp := range old {
			s.record("compacted",
				fmt.Sprintf("created %v, canceled %v, compact revision %d, error %v", resp.Created,
					resp.Canceled,
					relative(resp.CompactRevision, s.base), resp.Err()))
		}
	})
}

// progressAt polls for progress, as an API server does, until the member reports the revision. The
// member may lag at first.
func (s *script) progressAt(ctx context.Context, events clientv3.WatchChan, revision int64) int64 {
	again := time.NewTicker(100 * time.Millisecond)
	defer again.Stop()
	for {
		if err := s.side.client.RequestProgress(ctx); err != nil {
			s.record("request progress", err.Error())
			return 0
		}
		select {
		case resp, ok := <-events:
			if reached := resp.Header.GetRevision(); !ok ||
				resp.IsProgressNotify() && reached >= revision {
				return reached
			}
		case <-again.C:
		}
	}
}
