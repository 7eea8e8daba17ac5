package takeover

import (
	"context"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

// expected is the state that the migrated cluster must have.
type expected struct {
	lease clientv3.LeaseID
	from  int64 // start revision of the watch
	acked []load.Write
	away  int // the member killed before the others, or -1
}

func (e *expected) last() (revision int64) {
	for _, w := range e.acked {
		revision = max(revision, w.Revision)
	}
	return revision
}

func (e *expected) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stepMax)
	defer cancel()
	clients := connect(c, "root")
	put, err := clients[1].Put(ctx, "new", "1")
	must(t, err)
	if put.Header.Revision <= e.last() {
		t.Fatalf("a new write has revision %d, but etcd had acknowledged %d", put.Header.Revision,
			e.last())
	}
	e.checkEvents(ctx, t, clients[2], put.Header.Revision)
	e.checkRest(ctx, t, clients[0])
	for { // the hash function changes at the cutover, which may still be in progress
		hashes := make(map[uint32]bool)
		for i, client := range clients {
			h, err := client.HashKV(t.Context(), c.Members[i].Client, put.Header.Revision)
			must(t, err)
			hashes[h.Hash] = true
		}
		if len(hashes) == 1 {
			return
		}
		if !wait.For(ctx, 50*time.Millisecond) {
			t.Fatalf("the members have different keys at revision %d: hashes %v",
				put.Header.Revision, hashes)
		}
	}
}

// checkEvents watches from a revision before the kill. It must see every revision once and in
// order, with all acknowledged writes.
func (e *expected) checkEvents(ctx context.Context, t *testing.T, c *clientv3.Client, until int64) {
	t.Helper()
	events := make(map[string]*mvccpb.KeyValue) // by revision and key
	next := e.from
	for resp := range c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(e.from)) {
		must(t, resp.Err())
		for _, ev := range resp.Events {
			revision := ev.Kv.ModRevision
			if revision != next && revision != next-1 {
				t.Fatalf("the watch delivered revision %d after %d", revision, next-1)
			}
			next = revision + 1
			events[fmt.Sprint(revision, " ", string(ev.Kv.Key))] = ev.Kv
		}
		if next > until {
			break
		}
	}
	if next <= until {
		t.Fatalf("the watch ended at revision %d of %d: %v", next-1, until, ctx.Err())
	}
	for _, w := range e.acked {
		if w.Revision < e.from {
			continue // compacted
		}
		kv := events[fmt.Sprint(w.Revision, " ", w.Key)]
		if kv == nil || !w.Deleted && string(kv.Value) != w.Value ||
			w.Deleted != (kv.Version == 0) {
			t.Fatalf("acknowledged write %+v, but found %v", w, kv)
		}
	}
}

// checkRest checks the lease, users, roles and members.
func (e *expected) checkRest(ctx context.Context, t *testing.T, c *clientv3.Client) {
	t.Helper()
	lease, err := c.TimeToLive(ctx, e.lease, clientv3.WithAttachedKeys())
	must(t, err)
	if lease.GrantedTTL != 3600 || lease.TTL < 3000 || len(lease.Keys) == 0 {
		t.Errorf("unexpected state of the one-hour lease: %+v", lease)
	}
	users, err := c.UserList(ctx)
	must(t, err)
	role, err := c.RoleGet(ctx, "loader")
	must(t, err)
	if len(users.Users) != 2 || len(role.Perm) != 1 {
		t.Errorf("users %v, role %v", users.Users, role.Perm)
	}
	members, err := c.MemberList(ctx)
	must(t, err)
	if len(members.Members) != size {
		t.Errorf("members %v", members.Members)
	}
}
