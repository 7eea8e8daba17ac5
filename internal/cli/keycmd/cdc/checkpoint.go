package cdc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
)

const (
	// keyPrefix is the prefix of the lock and position keys. Changes to them are not delivered.
	keyPrefix = "kvorum/changes/"
	// lockTTL is how long a standby waits after the lock holder's last keep-alive.
	lockTTL = 12 * time.Second
	// saveInterval is how often the position is saved while changes are delivered or history is
	// scanned. idleSaveInterval applies while there are only progress lines. It is long because
	// saving the position creates a revision itself.
	saveInterval, idleSaveInterval = time.Second, 5 * time.Minute
)

// position records how far a consumer has acknowledged the feed.
type position struct {
	Revision int64 `json:"revision"`
	// ClusterID is the ID of the cluster, in hexadecimal.
	ClusterID string `json:"cluster_id"`
	// RaftIndex and RaftTerm are a Raft index and term that the cluster had reached before the
	// position was written. They are zero in positions written by earlier releases.
	RaftIndex uint64 `json:"raft_index,omitempty"`
	RaftTerm  uint64 `json:"raft_term,omitempty"`
	// Resync is the reason why a full state (a dump of all keys) must be delivered before any
	// further change, or "" if none is needed.
	Resync string `json:"resync,omitempty"`

	modRevision int64 // of the key that the position was read from
}

// checkpoint holds the lock of a named feed and maintains its position.
type checkpoint struct {
	client  *client.Client
	session *session.Session
	lock    *session.Turn
	timeout time.Duration
	// persistent is true if the position is stored in the cluster, under key.
	persistent bool
	key        []byte
	cluster    string // cluster ID
	// legacyKey is the key under which earlier releases stored the position, or nil if it equals
	// key.
	legacyKey []byte

	acked   int64     // revision up to which all changes are acknowledged
	changes bool      // changes were delivered since the last save
	saved   int64     // value of acked at the last save
	written int64     // revision created by the last save
	savedAt time.Time // time of the last save
	// resync is the current value of position.Resync, and savedResync the written one.
	resync, savedResync string
}

// acquireCheckpoint blocks until it holds the lock of the named feed. The caller must release the
// checkpoint.
func acquireCheckpoint(
	ctx context.Context, c *client.Client, name, owner string, timeout time.Duration,
	waiting func(holder string),
) (*checkpoint, error) {
	s, err := session.Open(ctx, c, session.Config{
		TTL: lockTTL, Notice: lockTTL / 4, RequestTimeout: timeout,
	})
	if err != nil {
		return nil, err
	}
	turn := keyOf(name, "turn")
	p := &checkpoint{client: c, session: s, timeout: timeout, key: []byte(keyOf(name, "position"))}
	p.lock, err = s.Queue(ctx, turn, []byte(owner))
	if err == nil {
		err = p.lock.Wait(ctx, func(*mvccpb.KeyValue) {
			if holder, err := session.Current(ctx, c, turn); err == nil && holder != nil {
				waiting(string(holder.Value))
			}
		})
	}
	if err != nil {
		_ = s.Close() // if this fails, the lease expires
		return nil, err
	}
	return p, nil
}

// keyOf returns the key under which the cluster stores an item of the named feed.
func keyOf(name, what string) string { return keyPrefix + url.PathEscape(name) + "/" + what }

// load returns the stored position, or nil if there is none.
func (p *checkpoint) load(ctx context.Context) (*position, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	resp, err := p.client.Range(ctx, &pb.RangeRequest{Key: p.key})
	if err == nil && len(resp.Kvs) == 0 && p.legacyKey != nil {
		resp, err = p.migrate(ctx)
	}
	if err != nil || len(resp.Kvs) == 0 {
		return nil, err
	}
	at := &position{modRevision: resp.Kvs[0].ModRevision}
	if err := json.Unmarshal(resp.Kvs[0].Value, at); err != nil {
		return nil, fmt.Errorf("key %s contains %q, which is not a valid position: delete the "+
			"key to restart the feed",
			p.key, resp.Kvs[0].Value)
	}
	return at, nil
}

// start begins tracking the position at the given revision. It saves the position unless it equals
// stored, which may be nil.
func (p *checkpoint) start(
	ctx context.Context, stored *position, cluster string, revision int64, resync string,
) error {
	p.persistent, p.cluster, p.acked, p.resync = true, cluster, revision, resync
	if stored != nil && stored.Revision == revision && resync == "" {
		p.saved = revision
		return nil
	}
	return p.save(ctx)
}

// migrate moves a position from the legacy key to the current key.
func (p *checkpoint) migrate(ctx context.Context) (*pb.RangeResponse, error) {
	resp, err := p.client.Range(ctx, &pb.RangeRequest{Key: p.legacyKey})
	if err != nil || len(resp.Kvs) == 0 {
		return resp, err
	}
	_, err = p.write(ctx, resp.Kvs[0].Value, &pb.RequestOp{
		Request: &pb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &pb.DeleteRangeRequest{Key: p.legacyKey},
		},
	})
	return resp, err
}

// beginResync saves the reason for a full state, before its first line is delivered. After a
// failure, the save remains due.
func (p *checkpoint) beginResync(ctx context.Context, reason string) error {
	if p == nil || !p.persistent || p.resync == reason {
		return nil
	}
	p.resync = reason
	return p.save(ctx)
}

// acknowledged records a delivered chunk. Like due, it may be called on a nil checkpoint.
func (p *checkpoint) acknowledged(delivered chunk) {
	if p == nil {
		return
	}
	if delivered.done > 0 { // may decrease after a full state
		p.acked, p.resync = delivered.done, ""
	}
	p.changes = p.changes || delivered.changes
}

// due returns the time at which the position must be saved, or the zero time if no save is needed.
func (p *checkpoint) due() time.Time {
	switch {
	case p == nil, !p.persistent:
		return time.Time{}
	case p.resync != p.savedResync:
		return p.savedAt.Add(saveInterval)
	case p.acked == p.saved,
		// The only new revision is the one that the last save created.
		!p.changes && p.acked == p.written && p.saved == p.written-1:
		return time.Time{}
	case p.changes, p.acked < p.written: // delivering changes or scanning history
		return p.savedAt.Add(saveInterval)
	}
	return p.savedAt.Add(idleSaveInterval)
}

// save writes the position, provided that this process still holds the lock.
func (p *checkpoint) save(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	p.savedAt = time.Now()
	now, err := p.client.Status(ctx)
	if err != nil {
		return fmt.Errorf("failed to save the position: %w", err)
	}
	value, err := json.Marshal(position{
		Revision: p.acked, ClusterID: p.cluster, RaftIndex: now.RaftIndex, RaftTerm: now.RaftTerm,
		Resync: p.resync,
	})
	if err != nil {
		return err
	}
	if p.written, err = p.write(ctx, value); err != nil {
		return err
	}
	p.saved, p.savedResync, p.changes = p.acked, p.resync, false
	return nil
}

// write stores value under the position key and applies the additional operations in the same
// transaction, provided that this process still holds the lock. It returns the new revision.
func (p *checkpoint) write(ctx context.Context, value []byte, more ...*pb.RequestOp) (int64,
	error) {
	resp, err := p.client.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: p.lock.Key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL,
			TargetUnion: &pb.Compare_CreateRevision{CreateRevision: p.lock.Token},
		}},
		Success: append([]*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: p.key, Value: value},
		}}}, more...),
	})
	if err != nil {
		return p.written, fmt.Errorf("failed to save the position: %w", err)
	}
	if !resp.Succeeded {
		return p.written, session.ErrDeleted
	}
	return resp.Header.Revision, nil
}

// release releases the lock and closes the session.
func (p *checkpoint) release() error {
	ctx, cancel := context.WithTimeout(context.Background(), p.timeout)
	defer cancel()
	return errors.Join(p.lock.Leave(ctx), p.session.Close())
}
