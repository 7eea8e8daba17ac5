package differential

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// kube returns the client that a Kubernetes API server uses.
func (s *script) kube() *kubernetes.Client {
	return &kubernetes.Client{Client: s.side.client}
}

// object records the result of a single-object operation.
func (s *script) object(label string, kv *mvccpb.KeyValue, revision int64, err error) {
	s.record(label, fmt.Sprintf("%v at %d: %v", kv, revision, renderKubeError(err)))
}

func renderKubeError(err error) string {
	if err == nil {
		return "no error"
	}
	return renderClientError(err)
}

// TestKubernetesObjects creates, updates and deletes objects as an API server does: it compares the
// mod revision, performs one operation, and reads the object on failure.
func TestKubernetesObjects(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		k := s.kube()
		put := func(label, key, value string, expected int64, opts kubernetes.PutOptions) int64 {
			r, err := k.OptimisticPut(ctx, key, []byte(value), expected, opts)
			s.object(fmt.Sprintf("%s: succeeded %v", label, r.Succeeded), r.KV, r.Revision, err)
			return r.Revision
		}
		remove := func(label, key string, expected int64, opts kubernetes.DeleteOptions) {
			r, err := k.OptimisticDelete(ctx, key, expected, opts)
			s.object(fmt.Sprintf("%s: succeeded %v", label, r.Succeeded), r.KV, r.Revision, err)
		}
		get := func(label, key string, opts kubernetes.GetOptions) {
			r, err := k.Get(ctx, key, opts)
			s.object(label, r.KV, r.Revision, err)
		}
		const pod = "/registry/pods/default/a"
		get("get what is not there", pod, kubernetes.GetOptions{})
		first := put("create", pod, "1", 0, kubernetes.PutOptions{})
		put("create again", pod, "other", 0, kubernetes.PutOptions{GetOnFailure: true})
		put("create again without GetOnFailure", pod, "other", 0, kubernetes.PutOptions{})
		second := put("update", pod, "2", first, kubernetes.PutOptions{GetOnFailure: true})
		put("update with an old revision", pod, "3", first,
			kubernetes.PutOptions{GetOnFailure: true})
		put("update what is not there", "/registry/pods/default/none", "3", first,
			kubernetes.PutOptions{GetOnFailure: true})
		get("get", pod, kubernetes.GetOptions{})
		get("get an earlier one", pod, kubernetes.GetOptions{Revision: first})
		get("get a future one", pod, kubernetes.GetOptions{Revision: second + 100})
		remove("delete with an old revision", pod, first,
			kubernetes.DeleteOptions{GetOnFailure: true})
		remove("delete", pod, second, kubernetes.DeleteOptions{GetOnFailure: true})
		remove("delete what is not there", pod, second,
			kubernetes.DeleteOptions{GetOnFailure: true})
		get("get what is gone", pod, kubernetes.GetOptions{})
		put("too large", pod, strings.Repeat("x", 1600<<10), 0, kubernetes.PutOptions{})
		get("reads have not raised the revision", pod, kubernetes.GetOptions{})
	})
}

// TestKubernetesLists paginates at the first page's revision, with a count of the remaining keys,
// while objects are created and deleted, and after that revision is compacted.
func TestKubernetesLists(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		k := s.kube()
		const prefix = "/registry/secrets/"
		for i := range 25 {
			if r, err := k.OptimisticPut(ctx, fmt.Sprintf("%sn/%02d", prefix, i), []byte("v"), 0,
				kubernetes.PutOptions{}); err != nil || !r.Succeeded {
				s.record("create", fmt.Sprint(r.Succeeded, err))
			}
		}
		s.op(s.side.client, "a neighbour", clientv3.OpPut("/registry/secretsx", "v"))
		list := func(label string, opts kubernetes.ListOptions) kubernetes.ListResponse {
			r, err := k.List(ctx, prefix, opts)
			var keys []string
			for _, kv := range r.Kvs {
				keys = append(keys, strings.TrimPrefix(string(kv.Key), prefix))
			}
			s.record(label,
				fmt.Sprintf("%v of %d at %d: %v", keys, r.Count, r.Revision, renderKubeError(err)))
			return r
		}
		page := list("first page", kubernetes.ListOptions{Limit: 10})
		revision := page.Revision
		for n := 2; len(page.Kvs) == 10; n++ {
			next := string(page.Kvs[9].Key) + "\x00"
			s.op(s.side.client, "delete", clientv3.OpDelete(fmt.Sprintf("%sn/%02d", prefix, n*9)))
			s.op(s.side.client, "create",
				clientv3.OpPut(fmt.Sprintf("%sn/%02d-new", prefix, n*8), "v"))
			page = list(fmt.Sprint("page ", n), kubernetes.ListOptions{
				Limit: 10, Continue: next, Revision: revision,
			})
		}
		count, err := k.Count(ctx, prefix, kubernetes.CountOptions{})
		s.record("count", fmt.Sprint(count, renderKubeError(err)))
		count, err = k.Count(ctx, "/registry/none/", kubernetes.CountOptions{})
		s.record("count of nothing", fmt.Sprint(count, renderKubeError(err)))
		list("all", kubernetes.ListOptions{})
		list("one", kubernetes.ListOptions{Limit: 1})
		list("behind the last", kubernetes.ListOptions{
			Limit: 10, Continue: prefix + "z\x00", Revision: revision,
		})
		s.call(&pb.RangeRequest{
			Key: []byte(prefix), RangeEnd: []byte("/registry/secrets0"), Limit: 10,
			Revision: revision,
		})
		s.call(&pb.RangeRequest{
			Key: []byte(prefix), RangeEnd: []byte("/registry/secrets0"), CountOnly: true,
			Revision: revision,
		})
		s.stream(&pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte("/registry/secrets0")})
		if _, err := s.side.client.Compact(ctx, revision+1); err != nil {
			s.record("compact", err.Error())
		}
		list("a page that is compacted", kubernetes.ListOptions{
			Limit: 10, Continue: prefix + "n/10\x00", Revision: revision,
		})
		list("a page of the future", kubernetes.ListOptions{Limit: 10, Revision: revision + 1000})
	})
}

// TestKubernetesCompactor emulates the compactors of two API servers. The one with the current
// version of the key updates it and compacts; the other only reads it.
func TestKubernetesCompactor(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		c := s.side.client
		compactor := func(version, revision int64) (int64, int64) {
			r, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Version("compact_rev_key"), "=",
				version)).
				Then(clientv3.OpPut("compact_rev_key", strconv.FormatInt(revision, 10))).
				Else(clientv3.OpGet("compact_rev_key")).Commit()
			if err != nil {
				s.record("compactor", err.Error())
				return 0, 0
			}
			s.record("compactor", render((*pb.TxnResponse)(r), nil))
			if !r.Succeeded {
				return r.Responses[0].GetResponseRange().Kvs[0].Version, r.Header.Revision
			}
			if revision > 0 {
				_, err = c.Compact(ctx, revision)
				s.record("compact", renderKubeError(err))
			}
			return version + 1, r.Header.Revision
		}
		mine, revision := compactor(0, 0)
		others, _ := compactor(0, 0)
		mine, revision = compactor(mine, revision)
		compactor(others, revision)
		mine, revision = compactor(mine, revision)
		_, err := c.Compact(ctx, revision-1)
		s.record("compact what is compacted", renderKubeError(err))
		s.record("the version", fmt.Sprint(mine))
		s.op(c, "read what is compacted",
			clientv3.OpGet("compact_rev_key", clientv3.WithRev(s.base+1)))
	})
}

// TestKubernetesEvents attaches objects to a lease that is not kept alive. Their expiry must appear
// as deletions with the previous value, and an object moved to another lease must survive.
func TestKubernetesEvents(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(s.ctx), stepTimeout)
		defer cancel()
		c, k := s.side.client, s.kube()
		brief, err := c.Grant(ctx, 2)
		if err != nil {
			s.record("grant", err.Error())
			return
		}
		long, err := c.Grant(ctx, 3600)
		if err != nil {
			s.record("grant", err.Error())
			return
		}
		s.record("leases", fmt.Sprint(brief.TTL, long.TTL, brief.ID != 0, long.ID != brief.ID))
		events := c.Watch(ctx, "/registry/events/", clientv3.WithPrefix(),
			clientv3.WithRev(s.base+1), clientv3.WithPrevKV(), clientv3.WithProgressNotify())
		create := func(name string, lease clientv3.LeaseID, expected int64) int64 {
			r, err := k.OptimisticPut(ctx, "/registry/events/"+name, []byte(name), expected,
				kubernetes.PutOptions{LeaseID: lease, GetOnFailure: true})
			s.record("event "+name, fmt.Sprint(r.Succeeded, r.Revision, renderKubeError(err)))
			return r.Revision
		}
		create("a", brief.ID, 0)
		moved := create("b", brief.ID, 0)
		create("c", brief.ID, 0)
		create("b", long.ID, moved)
		s.record("all", describeEvents(events, 4+2))
		left, err := k.List(ctx, "/registry/events/", kubernetes.ListOptions{})
		if err == nil && len(left.Kvs) == 1 {
			s.record("what is left",
				fmt.Sprintf("%s with the long lease: %v, at %d", left.Kvs[0].Key,
					left.Kvs[0].Lease == int64(long.ID), left.Revision))
		}
		keys, err := c.TimeToLive(ctx, long.ID, clientv3.WithAttachedKeys())
		s.record("keys of the long lease", fmt.Sprintf("%q %v", keys.Keys, renderKubeError(err)))
		missing, err := k.OptimisticPut(ctx, "/registry/events/d", []byte("d"), 0,
			kubernetes.PutOptions{LeaseID: brief.ID})
		s.record("an event with an expired lease",
			fmt.Sprint(missing.Succeeded, renderKubeError(err)))
	})
}

// TestKubernetesManyWatchesOnOneStream runs hundreds of watches on one stream with concurrent
// progress requests. A progress notification must not arrive before any event up to its revision.
func TestKubernetesManyWatchesOnOneStream(t *testing.T) {
	const watches, writes = 300, 600
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(s.ctx, "hasleader",
			"true", "client-api-version", "3.7.0"), stepTimeout)
		defer cancel()
		catchUp(ctx, s.side.kv(0))
		stream, err := pb.NewWatchClient(s.side.conns[0]).Watch(ctx)
		if err != nil {
			s.record("watch", err.Error())
			return
		}
		for i := range watches {
			err = errors.Join(err,
				stream.Send(&pb.WatchRequest{
					RequestUnion: &pb.WatchRequest_CreateRequest{
						CreateRequest: &pb.WatchCreateRequest{
							Key:           fmt.Appendf(nil, "/registry/r%03d/", i),
							RangeEnd:      fmt.Appendf(nil, "/registry/r%03d0", i),
							StartRevision: s.base + 1, PrevKv: true, ProgressNotify: true,
						},
					},
				}))
		}
		s.record("create", fmt.Sprint(err))
		wrote, half := make(chan error, 1), make(chan struct{})
		asking, stop := context.WithCancel(ctx)
		defer stop()
		go func() { wrote <- writeAndRequestProgress(asking, s, stream, watches, writes, half) }()
		<-half // Start reading late, so that the member's sends back up.
		r := readMany(stream, s.base, watches, writes)
		stop()
		s.record("write and ask for progress", fmt.Sprint(<-wrote))
		s.record("watches on one stream",
			fmt.Sprintf("%d created, events by watch %v, out of order %d, progress ahead of "+
				"events %d, progress came %v, last revision %d: %v",
				r.created, r.perWatch(), r.disordered, r.ahead, r.progress > 0, r.last-s.base,
				r.err))
	})
}

// writeAndRequestProgress writes under each watched prefix round-robin and periodically requests
// progress. It closes half at the midpoint. Afterwards it keeps requesting progress until ctx is
// canceled, because etcd drops a request while a watcher is lagging.
func writeAndRequestProgress(
	ctx context.Context, s *script,
	stream grpc.BidiStreamingClient[pb.WatchRequest, pb.WatchResponse], watches, writes int,
	half chan<- struct{},
) error {
	reachHalf := sync.OnceFunc(func() { close(half) })
	defer reachHalf()
	kv, value := s.side.kv(0), strings.Repeat("v", 8<<10)
	for i := range writes {
		if i == writes/2 {
			reachHalf()
		}
		if _, err := kv.Put(ctx, put(fmt.Sprintf("/registry/r%03d/x",
			i*7%watches), value)); err != nil {
			return err
		}
		if i%25 == 0 {
			if err := stream.Send(progress()); err != nil {
				return err
			}
		}
	}
	for ctx.Err() == nil {
		if err := stream.Send(progress()); err != nil {
			return err
		}
		pause(ctx, retryPause)
	}
	return nil
}

// manyWatches summarizes what arrived on the stream.
type manyWatches struct {
	created, disordered, ahead, progress int
	last                                 int64
	events                               map[int64]int
	err                                  error
}

// readMany reads until all events and a progress notification for the last one have arrived.
func readMany(
	stream grpc.BidiStreamingClient[pb.WatchRequest, pb.WatchResponse], base int64,
	watches, writes int,
) *manyWatches {
	r := &manyWatches{events: map[int64]int{}}
	notified := base // highest revision in a progress notification
	got := 0         // events received; each write produces exactly one
	newest := map[int64]int64{}
	for r.created < watches || got < writes || notified < base+int64(writes) {
		resp, err := stream.Recv()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				r.err = err
			}
			return r
		}
		switch {
		case resp.Created:
			r.created++
		case resp.WatchId == -1:
			r.progress++
			notified = max(notified, resp.Header.Revision)
			if int64(got) < resp.Header.Revision-base {
				r.ahead++
			}
		}
		for _, e := range resp.Events {
			got++
			if e.Kv.ModRevision <= newest[resp.WatchId] {
				r.disordered++
			}
			if e.Kv.ModRevision <= notified {
				r.ahead++
			}
			newest[resp.WatchId] = e.Kv.ModRevision
			r.events[resp.WatchId]++
			r.last = max(r.last, e.Kv.ModRevision)
		}
	}
	return r
}

// perWatch returns the distinct event counts of the watches.
func (r *manyWatches) perWatch() (counts []int) {
	for _, n := range r.events {
		if !slices.Contains(counts, n) {
			counts = append(counts, n)
		}
	}
	slices.Sort(counts)
	return counts
}

// TestKubernetesCompactedWatch starts watches at compacted revisions. They must be created and then
// canceled with the compact revision.
func TestKubernetesCompactedWatch(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(s.ctx), stepTimeout)
		defer cancel()
		c := s.side.client
		for i := range 4 {
			s.op(c, "put", clientv3.OpPut("/registry/pods/a", strconv.Itoa(i)))
		}
		_, err := c.Compact(ctx, s.base+3)
		s.record("compact", renderKubeError(err))
		for i := range s.side.conns {
			catchUp(ctx, s.side.kv(i))
		}
		for _, from := range []int64{1, s.base + 1, s.base + 2, s.base + 3} {
			one, cancel := context.WithCancel(ctx)
			events := c.Watch(one, "/registry/pods/", clientv3.WithPrefix(), clientv3.WithRev(from),
				clientv3.WithPrevKV(), clientv3.WithProgressNotify(), clientv3.WithCreatedNotify())
			text := ""
			for resp := range events {
				text += fmt.Sprintf("created %v, canceled %v, compact revision %d, %d events: %v\n",
					resp.Created, resp.Canceled, relative(resp.CompactRevision, s.base),
					len(resp.Events),
					renderKubeError(resp.Err()))
				if len(resp.Events) > 0 {
					cancel()
				}
			}
			cancel()
			s.record(fmt.Sprint("from ", relative(from, s.base)), text)
		}
	})
}

// kubernetesVersion matches a version that an API server can parse. It requires at least 3.5.13
// before it relies on progress requests.
var kubernetesVersion = regexp.MustCompile(`^(\d+)\.(\d+)\.(\d+)(-[0-9A-Za-z.-]+)?$`)

// TestKubernetesFeatures requests each member's version as an API server does at startup.
func TestKubernetesFeatures(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
		defer cancel()
		for _, endpoint := range s.side.cluster.Addresses() {
			r, err := s.side.client.Status(ctx, endpoint)
			if err != nil {
				s.record("status", renderKubeError(err))
				continue
			}
			m := kubernetesVersion.FindStringSubmatch(r.Version)
			if m == nil {
				s.record("status", "no semantic version: "+r.Version)
				continue
			}
			s.record("status",
				fmt.Sprintf("version %s.%s, with a db size: %v", m[1], m[2], r.DbSize > 0))
		}
	})
}
