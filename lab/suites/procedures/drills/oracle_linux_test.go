package drills

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

// verify ends every drill.
func (d *drill) verify() {
	defer d.holdFaults()()
	d.awaitHealthy()
	d.stopClients()
	d.checkAccess()
	for _, s := range d.stores {
		d.checkContents(s)
		for _, m := range d.Members {
			d.checkWrites(s, m)
		}
		seen := s.revision
		if next := d.put(s, loadPrefix+"last", ""); next <= seen {
			d.T.Fatalf("%s reuses revision %d; clients have seen %d", s.name, next, seen)
		}
	}
}

func (d *drill) recordContents() {
	for _, s := range d.stores {
		s.contents = d.contents(s)
	}
}

func (d *drill) checkContents(s *store) {
	minus := func(a, b []string) []string {
		return slices.DeleteFunc(slices.Clone(a), func(line string) bool {
			return slices.Contains(b, line)
		})
	}
	now := d.contents(s)
	if lost, gained := minus(s.contents, now), minus(now, s.contents); len(lost)+len(gained) > 0 {
		d.T.Fatalf("%s has lost %q, and gained %q", s.name, lost, gained)
	}
}

// contents describes everything in a store that no procedure may change, with one item per line.
func (d *drill) contents(s *store) []string {
	defer d.holdFaults()()
	ctx, cancel := context.WithTimeout(d.Ctx, *patience)
	defer cancel()
	return slices.Concat(d.keysAndLeases(ctx, s), d.accounts(ctx, s), d.configuration(ctx, s))
}

func (d *drill) keysAndLeases(ctx context.Context, s *store) (lines []string) {
	keys, err := s.client.Get(ctx, "", clientv3.WithPrefix())
	if err != nil {
		d.T.Fatalf("%s serves no reads: %v", s.name, err)
	}
	for _, kv := range keys.Kvs {
		if !strings.HasPrefix(string(kv.Key), loadPrefix) {
			lines = append(lines, fmt.Sprintf("key %s with checksum %x and lease %x", kv.Key,
				crc32.ChecksumIEEE(kv.Value), kv.Lease))
		}
	}
	leases, err := s.client.Leases(ctx)
	d.must(err)
	for _, lease := range leases.Leases {
		ttl, err := s.client.TimeToLive(ctx, lease.ID)
		d.must(err)
		lines = append(lines, fmt.Sprintf("lease %x of %d s", lease.ID, ttl.GrantedTTL))
	}
	return lines
}

func (d *drill) accounts(ctx context.Context, s *store) []string {
	auth, err := s.client.AuthStatus(ctx)
	d.must(err)
	lines := []string{fmt.Sprint("authentication: ", auth.Enabled)}
	users, err := s.client.UserList(ctx)
	d.must(err)
	for _, name := range users.Users {
		user, err := s.client.UserGet(ctx, name)
		d.must(err)
		lines = append(lines, fmt.Sprintf("user %s with %v", name, user.Roles))
	}
	roles, err := s.client.RoleList(ctx)
	d.must(err)
	for _, name := range roles.Roles {
		role, err := s.client.RoleGet(ctx, name)
		d.must(err)
		lines = append(lines, fmt.Sprintf("role %s with %v", name, role.Perm))
	}
	return lines
}

func (d *drill) configuration(ctx context.Context, s *store) []string {
	list, err := s.client.MemberList(ctx)
	d.must(err)
	members := len(list.Members)
	voters := len(slices.DeleteFunc(list.Members, (*pb.Member).GetIsLearner))
	lines := []string{fmt.Sprintf("%d voters of %d members", voters, members)}
	quotas, err := keyspb.NewQuotasClient(s.client.ActiveConnection()).List(ctx,
		new(keyspb.QuotaListRequest))
	d.must(err)
	for _, quota := range quotas.Quotas {
		lines = append(lines, fmt.Sprintf("quota of %d keys for %s", quota.MaxKeys, quota.Prefix))
	}
	if s != d.root {
		catalog, err := clusterspb.NewClustersClient(d.root.client.ActiveConnection()).List(ctx,
			&clusterspb.ClusterListRequest{Name: s.name})
		d.must(err)
		lines = append(lines, fmt.Sprint("settings ", catalog.Clusters[0].Settings))
	} else if d.voters == 2 {
		healthy := strings.Contains(d.admin("status"), "witness: healthy")
		lines = append(lines, fmt.Sprint("healthy witness: ", healthy))
	}
	return lines
}

// checkWrites reads a store's acknowledged writes through one machine.
func (d *drill) checkWrites(s *store, m *harness.Member) {
	defer d.holdFaults()()
	ctx, cancel := context.WithTimeout(d.Ctx, *patience)
	defer cancel()
	client := d.connect(s.admin, d.endpoint(s, m))
	defer client.Close()
	writes := s.writes
	if s.load != nil {
		writes = slices.Concat(writes, s.load.Acked())
	}
	resp, err := client.Get(ctx, loadPrefix, clientv3.WithPrefix())
	if err != nil {
		d.T.Fatalf("%s serves no reads on %s: %v", s.name, m.Name, err)
	}
	revisions := make(map[string]int64)
	for _, kv := range resp.Kvs {
		owner, _, isWrite := strings.Cut(strings.TrimPrefix(string(kv.Key), loadPrefix), "@")
		if isWrite && (owner != s.name || kv.Version != 1 || !bytes.Equal(kv.Key, kv.Value)) {
			d.T.Fatalf("%s on %s has a foreign, repeated or changed write: %v", s.name, m.Name, kv)
		}
		revisions[string(kv.Key)] = kv.ModRevision
	}
	for _, w := range writes {
		if revisions[w.Key] != w.Revision {
			d.T.Fatalf("%s on %s has lost the write of revision %d", s.name, m.Name, w.Revision)
		}
	}
}

// watchReads checks until stop is called that a machine never serves a store without its last
// acknowledged write. The machine may be down, or reject the reads.
func (d *drill) watchReads(m *harness.Member) (stop func()) {
	ctx, cancel := context.WithCancel(d.Ctx)
	var readers sync.WaitGroup
	for _, s := range d.stores {
		if len(s.writes) == 0 {
			continue
		}
		last, client := s.writes[len(s.writes)-1], d.connect(s.admin, d.endpoint(s, m))
		readers.Go(func() {
			defer client.Close()
			for wait.For(ctx, d.Poll.Interval) {
				if resp, err := client.Get(ctx, last.Key); err == nil && resp.Count == 0 {
					d.T.Errorf("%s serves %s at revision %d, without the write of revision %d",
						m.Name, s.name, resp.Header.Revision, last.Revision)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		readers.Wait()
	}
}

// checkEvents checks that the watcher of a stopped load has received each acknowledged write once
// and in order, or an error after which a client lists the keys again.
func (d *drill) checkEvents(s *store) {
	var last int64
	for missing := s.load.Acked(); len(missing) > 0; {
		var resp clientv3.WatchResponse
		select {
		case resp = <-s.events:
		case <-time.After(*patience):
		}
		if resp.CompactRevision != 0 {
			return
		} else if len(resp.Events) == 0 {
			d.T.Fatalf("the watcher of %s stops after revision %d: %v", s.name, last, resp.Err())
		}
		for _, e := range resp.Events {
			at := e.Kv.ModRevision
			if at <= last || len(missing) > 0 && at > missing[0].Revision {
				d.T.Fatalf("the watcher of %s receives revision %d after %d", s.name, at, last)
			}
			if last = at; len(missing) > 0 && at == missing[0].Revision {
				missing = missing[1:]
			}
		}
	}
}

// checkAccess checks which store each certificate can read, on every machine.
func (d *drill) checkAccess() {
	if !d.has(secured) {
		return
	}
	for _, s := range d.stores {
		d.checkRejected("stranger", s)
	}
	for _, m := range d.Members {
		expect := func(user, want string) {
			if owner, err := d.readOwner(user, m.ClientURL()); owner != want {
				d.T.Fatalf("the certificate of %s reaches %q instead of %s on %s: %v", user, owner,
					want, m.Name, err)
			}
		}
		if expect("reader", "root"); d.has(logical) && d.tenants()[0].admin == "shop" {
			expect("shop", "shop")
		}
	}
}

// checkRejected checks that no machine lets a user read a store.
func (d *drill) checkRejected(user string, s *store) {
	for _, m := range d.Members {
		if _, err := d.readOwner(user, d.endpoint(s, m)); err == nil {
			d.T.Fatalf("%s is open: the certificate of %s can read it on %s", s.name, user, m.Name)
		}
	}
}

// readOwner returns the name of the store that a user reaches. Unlike etcd's client, it does not
// retry after a rejected connection.
func (d *drill) readOwner(user, endpoint string) (string, error) {
	defer d.holdFaults()()
	ctx, cancel := context.WithTimeout(d.Ctx, *patience)
	defer cancel()
	client := d.connect(user, endpoint)
	defer client.Close()
	request := &pb.RangeRequest{Key: []byte(ownerKey)}
	resp, err := pb.NewKVClient(client.ActiveConnection()).Range(ctx, request)
	if err != nil || len(resp.Kvs) == 0 {
		return "", err
	}
	return string(resp.Kvs[0].Value), nil
}
