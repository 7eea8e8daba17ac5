package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
)

// Client is one client of the workload. It implements hammer.Client.
type Client struct {
	store  *Store
	number int32
	conn   *client.Client
	kv     keyValues // conn, or REST
	rng    *rand.Rand
	zipf   *rand.Zipf
	total  int // sum of the mix weights

	// The requests are reused, which is safe because a call has encoded its request when it
	// returns.
	key, end []byte
	values   [2][]byte
	put      pb.PutRequest
	get      pb.RangeRequest
	del      pb.DeleteRangeRequest

	recorded []checker.Operation
	cluster  uint64 // cluster ID in the last response
	// last is the most recently accessed key, with the revision that was observed.
	last checker.Version
	// lease is doLease's current lease, if its ID is not 0. renewed is true once a renewal has been
	// attempted.
	lease   checker.Lease
	renewed bool
	session *session.Session
}

func newClient(s *Store, n int) *Client {
	c := &Client{
		store: s, number: int32(n), conn: s.conns[n%len(s.conns)],
		rng: rand.New(rand.NewPCG(s.Seed, uint64(n))),
	}
	if c.kv = c.conn; s.REST != nil && n < s.loaders {
		c.kv = s.REST.client(n)
	}
	if s.Distribution == Zipf {
		c.zipf = rand.NewZipf(c.rng, zipfExponent, 1, uint64(s.Keys-1))
	}
	for _, weight := range s.Mix {
		c.total += weight
	}
	return c
}

// zipfExponent gives the hottest of 10,000 keys about a seventh of all requests.
const zipfExponent = 1.1

// Do sends the next request.
func (c *Client) Do(ctx context.Context) (kind string, err error) {
	kind = c.kind()
	if !c.store.admit(c.store.growth(kind)) {
		return kind, hammer.ErrStop
	}
	switch kind {
	case Put:
		_, err = c.doPut(ctx, c.draw())
	case Get:
		key := c.draw()
		err = c.doGet(ctx, key, key+1)
	case Range:
		from := min(c.draw(), uint32(c.store.Keys-c.store.RangeKeys))
		err = c.doGet(ctx, from, from+uint32(c.store.RangeKeys))
	case Delete:
		err = c.doDelete(ctx, c.draw())
	case Txn:
		err = c.doTxn(ctx)
	case Watch:
		err = c.doWatch(ctx)
	case Lease:
		err = c.doLease(ctx)
	case Lock:
		err = c.doLock(ctx)
	}
	if err != nil {
		c.store.lastErr.Store(new(err))
	}
	return kind, classify(err)
}

// unknownError wraps a client.ErrUnknown so that it also matches hammer.ErrUnknown.
type unknownError struct{ error }

// Is makes errors.Is(err, hammer.ErrUnknown) hold.
func (e unknownError) Is(target error) bool { return target == hammer.ErrUnknown }

func classify(err error) error {
	if errors.Is(err, client.ErrUnknown) {
		return unknownError{err}
	}
	return err
}

func (c *Client) kind() string {
	n := c.rng.IntN(c.total)
	for _, kind := range kinds {
		if n -= c.store.Mix[kind]; n < 0 {
			return kind
		}
	}
	return Put
}

func (c *Client) draw() uint32 {
	switch c.store.Distribution {
	case Zipf:
		return uint32(c.zipf.Uint64())
	case Sequential:
		return uint32((c.store.next.Add(1) - 1) % uint64(c.store.Keys))
	}
	return uint32(c.rng.IntN(c.store.Keys))
}

// begin records an operation that is about to be sent.
func (c *Client) begin(kind checker.Kind, from, to uint32) checker.Operation {
	o := checker.Operation{Client: c.number, Kind: kind, From: from, To: to}
	if c.store.Verify {
		o.Number, o.Call = int32(len(c.recorded)), c.store.now()
		c.recorded = append(c.recorded, o)
	}
	return o
}

// finish records the outcome of an operation.
func (c *Client) finish(o *checker.Operation, header *pb.ResponseHeader, err error) {
	if !c.store.Verify {
		return
	}
	switch {
	case err == nil:
		o.Outcome, o.Return = checker.Done, c.store.now()
		o.Revision, o.Member = header.GetRevision(), header.GetMemberId()
		if cluster := header.GetClusterId(); cluster != c.cluster && cluster != 0 {
			c.cluster = cluster
			c.store.recordCluster(cluster, o.Member)
		}
	case o.Kind == checker.Read || !mayHaveApplied(err):
		o.Outcome, o.Return = checker.Refused, c.store.now()
	case isMemberTimeout(err):
		o.Return = c.store.now()
	}
	c.recorded[o.Number] = *o
}

// isMemberTimeout reports whether a member has responded that it stopped waiting for a write.
func isMemberTimeout(err error) bool {
	s, ok := errors.AsType[interface {
		error
		GRPCStatus() *status.Status
	}](err)
	return ok && strings.HasPrefix(s.GRPCStatus().Message(), rpctypes.ErrTimeout.Error())
}

// mayHaveApplied reports whether a write that failed with err may have been applied. etcd returns
// its "no space" error after it has applied the write that exceeded the quota.
func mayHaveApplied(err error) bool {
	return errors.Is(err, client.ErrUnknown) ||
		status.Convert(err).Message() == status.Convert(rpctypes.ErrGRPCNoSpace).Message()
}

// value returns the value that an operation writes to its n-th key.
func (c *Client) value(o *checker.Operation, n uint32) []byte {
	value := checker.Value(c.number, o.Number, n)
	if !c.store.Verify { // operations are not numbered without Verify
		value = c.rng.Uint64()
	}
	v := &c.values[n%uint32(len(c.values))]
	if *v == nil {
		*v = append(*v, c.store.filler...)
	}
	putValue(*v, value)
	return (*v)[:c.store.sizeOf(value)]
}

func (c *Client) doPut(ctx context.Context, key uint32) (revision int64, err error) {
	o := c.begin(checker.Put, key, key+1)
	c.key = c.store.appendKey(c.key[:0], key)
	c.put.Key, c.put.Value = c.key, c.value(&o, 0)
	resp, err := c.kv.Put(ctx, &c.put)
	c.finish(&o, resp.GetHeader(), err)
	if err == nil {
		c.last = checker.Version{Key: key, Revision: resp.GetHeader().GetRevision()}
	}
	return resp.GetHeader().GetRevision(), err
}

func (c *Client) doGet(ctx context.Context, from, to uint32) error {
	return c.read(ctx, from, to, c.store.Stale)
}

func (c *Client) read(ctx context.Context, from, to uint32, stale bool) error {
	o := c.begin(checker.Read, from, to)
	o.Stale = stale
	c.setKeys(from, to)
	c.get.Key, c.get.RangeEnd, c.get.Serializable = c.key, c.end, stale
	resp, err := c.kv.Range(ctx, &c.get)
	if err == nil {
		c.recordRead(&o, from, resp.Kvs)
	}
	c.finish(&o, resp.GetHeader(), err)
	return err
}

// setKeys sets key and end to the range of key numbers from <= n < to.
func (c *Client) setKeys(from, to uint32) {
	c.key = c.store.appendKey(c.key[:0], from)
	c.end = c.end[:0]
	if to > from+1 {
		c.end = c.store.appendKey(c.end, to)
	}
}

// recordRead records the keys in a response, and remembers the first requested key.
func (c *Client) recordRead(o *checker.Operation, first uint32, kvs []*mvccpb.KeyValue) {
	if c.store.Verify {
		o.Seen = c.store.versionsOf(kvs)
	}
	c.last = checker.Version{Key: first}
	if len(kvs) > 0 {
		if n, ok := c.store.keyNumber(kvs[0].Key); ok && n == first {
			c.last.Revision = kvs[0].ModRevision
		}
	}
}

func (c *Client) doDelete(ctx context.Context, key uint32) error {
	o := c.begin(checker.Delete, key, key+1)
	c.setKeys(key, key+1)
	c.del.Key, c.del.PrevKv = c.key, c.store.Verify
	resp, err := c.kv.DeleteRange(ctx, &c.del)
	if err == nil {
		o.Seen = c.store.versionsOf(resp.PrevKvs)
	}
	c.finish(&o, resp.GetHeader(), err)
	return err
}

// doTxn writes two keys if the first is unchanged since this client last saw it.
func (c *Client) doTxn(ctx context.Context) error {
	from, expect := c.last.Key, c.last.Revision
	if expect == 0 || from+2 > uint32(c.store.Keys) {
		from, expect = min(c.draw(), uint32(c.store.Keys-2)), 0
	}
	o := c.begin(checker.Change, from, from+2)
	o.Expect = expect
	c.setKeys(from, from+2)
	second := c.store.appendKey(nil, from+1)
	resp, err := c.conn.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: c.key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{
				ModRevision: expect,
			},
		}},
		Success: []*pb.RequestOp{putOp(c.key, c.value(&o, 0)), putOp(second, c.value(&o, 1))},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{
			RequestRange: &pb.RangeRequest{Key: c.key, RangeEnd: c.end},
		}}},
	})
	switch {
	case err != nil:
	case resp.Succeeded:
		o.Held = true
		c.last = checker.Version{Key: from, Revision: resp.Header.GetRevision()}
	default:
		c.recordRead(&o, from, readBy(resp, 0).GetKvs())
	}
	c.finish(&o, resp.GetHeader(), err)
	return err
}

// readBy returns the range response of a transaction's n-th request, or nil if there is none.
func readBy(resp *pb.TxnResponse, n int) *pb.RangeResponse {
	if n >= len(resp.Responses) {
		return nil
	}
	return resp.Responses[n].GetResponseRange()
}

func putOp(key, value []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: key, Value: value},
	}}
}

// fill writes keys in one transaction.
func (c *Client) fill(ctx context.Context, from, to uint32) error {
	o := c.begin(checker.Put, from, to)
	req := &pb.TxnRequest{}
	for key := from; key < to; key++ {
		req.Success = append(req.Success, putOp(c.store.appendKey(nil, key),
			slices.Clone(c.value(&o, key-from))))
	}
	resp, err := c.conn.Txn(ctx, req)
	c.finish(&o, resp.GetHeader(), err)
	if err == nil {
		c.store.revision = max(c.store.revision, resp.Header.GetRevision())
	}
	return err
}

// errSeen ends a watch that has delivered the expected event.
var errSeen = errors.New("seen")

// doWatch writes a key and waits until a new watch delivers the event.
func (c *Client) doWatch(ctx context.Context) error {
	revision, err := c.doPut(ctx, c.draw())
	if err != nil {
		return err
	}
	err = c.conn.Watch(ctx, client.Watch{
		Request: &pb.WatchCreateRequest{Key: slices.Clone(c.key), StartRevision: revision},
		Tell: func(resp *pb.WatchResponse) error {
			if c.store.Verify && resp.Events[0].Kv.ModRevision != revision {
				c.store.missed(c.last.Key, revision, resp)
			}
			return errSeen
		},
	})
	if errors.Is(err, errSeen) {
		return nil
	}
	return err
}

// missed records a single-key watch whose first event was not at its start revision.
func (s *Store) missed(key uint32, from int64, resp *pb.WatchResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.short = append(s.short, checker.Watch{
		From: key, To: key + 1, After: from - 1, Events: s.eventsOf(resp, 1),
	})
}

// leaseTTL is the TTL of the workload's leases, in seconds. They are revoked before they expire.
const leaseTTL = 60

func (c *Client) doLease(ctx context.Context) error {
	asked := c.store.now()
	switch {
	case c.lease.ID == 0:
		resp, err := c.conn.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: leaseTTL})
		c.lease = checker.Lease{ID: resp.GetID(), TTL: seconds(resp.GetTTL()), Renewed: asked}
		c.renewed = false
		return err
	case !c.renewed:
		c.renewed = true
		resp, err := c.conn.LeaseKeepAlive(ctx, c.lease.ID)
		if resp.GetTTL() > 0 {
			c.lease.Renewed, c.lease.TTL = asked, seconds(resp.GetTTL())
		}
		return err
	}
	lease := c.lease
	c.lease = checker.Lease{}
	_, err := c.conn.LeaseRevoke(ctx, lease.ID)
	if c.store.Verify && isGone(err) {
		lease.Gone = c.store.now()
		c.store.ended(lease)
	}
	return err
}

// seconds converts a lease TTL to a duration.
func seconds(ttl int64) time.Duration { return time.Duration(ttl) * time.Second }

// lockNames is the number of locks that the clients contend for.
const lockNames = 10

func (c *Client) doLock(ctx context.Context) error {
	if c.session == nil || c.session.Err() != nil {
		s, err := session.Open(ctx, c.conn, session.Config{})
		if err != nil {
			return err
		}
		c.session = s
	}
	name := fmt.Sprintf("%slock/%d", c.store.Prefix, c.rng.IntN(lockNames))
	turn, err := c.session.Lock(ctx, name)
	if err != nil {
		return err
	}
	hold := checker.Hold{
		Lock: name, Client: c.number, Token: turn.Token, Since: c.store.now(),
	}
	_, err = c.doPut(ctx, c.draw()) // the critical section
	if c.store.Verify && endHold(&hold, c.store.now(), c.session.Until().Sub(c.store.base)) {
		c.store.held(hold)
	}
	left := turn.Leave(ctx)
	if left != nil { // the lock may still be held, so revoke its lease
		c.close()
		c.session = nil
	}
	return errors.Join(err, left)
}

// endHold records the end of a lock hold: now, or the earliest time at which the lease could have
// expired if that is earlier, because a stalled client has no guarantee beyond that time. It
// reports whether the resulting interval is non-empty.
func endHold(h *checker.Hold, now, lease time.Duration) bool {
	h.Until = min(now, lease)
	return h.Until > h.Since
}

// close releases the client's session.
func (c *Client) close() {
	if c.session != nil {
		_ = c.session.Close() // if this fails, the lease expires
	}
}
