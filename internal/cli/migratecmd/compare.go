package migratecmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	// A page of keys grows from minPageKeys to maxPageKeys while it stays below pageBytes.
	minPageKeys, maxPageKeys = 8, 4096
	pageBytes                = 4 << 20
	// maxCompactions limits how often in a row a page is read again because its revision was
	// compacted.
	maxCompactions = 10
	// maxRounds is the number of rounds in which a lease, user or role must differ to be reported.
	maxRounds = 3
)

// difference is an error that describes data that differs from etcd's.
type difference struct{ error }

func differsf(format string, args ...any) error { return difference{fmt.Errorf(format, args...)} }

// comparison compares a Kvorum member with an etcd member while clients keep writing.
type comparison struct {
	*survey
	etcd, kvorum *Member
	progress     func(string)
}

// compare adds a finding for each kind of data of a Kvorum member.
func (s *survey) compare(
	ctx context.Context, f *migration.Findings, m *Member, progress func(string),
) {
	c := comparison{survey: s, etcd: s.etcdVoter(), kvorum: m, progress: progress}
	if c.etcd == nil {
		f.Add(m.Name, migration.Unchecked, "no voting etcd member is available for a comparison")
		return
	}
	for _, part := range []struct {
		name    string
		compare func(context.Context) (string, error)
	}{{"revision", c.revisions}, {"keys", c.keys}, {"leases", c.leases}, {"users", c.accounts}} {
		check := m.Name + " " + part.name
		progress("comparing " + check)
		switch summary, err := part.compare(ctx); {
		case err == nil:
			f.Add(check, migration.OK, "%s", summary)
		case errors.As(err, new(difference)):
			f.Add(check, migration.Failed, "differs from %s: %v", c.etcd.Name, err)
		case isDenied(err):
			f.Add(check, migration.Unchecked, "%v: specify --user root", err)
		default:
			f.Add(check, migration.Unchecked, "%v", err)
		}
	}
}

// revisions checks that a linearizable read on Kvorum returns a revision between those of the
// reads on etcd before and after it.
func (c comparison) revisions(ctx context.Context) (summary string, err error) {
	var r [3]int64
	for i, m := range []*Member{c.etcd, c.kvorum, c.etcd} {
		if r[i], err = c.revision(ctx, m); err != nil {
			return "", err
		}
	}
	if r[1] < r[0] || r[1] > r[2] {
		return "", differsf("revision %d, while etcd went from %d to %d", r[1], r[0], r[2])
	}
	return fmt.Sprintf("revision %d agrees with %s", r[1], c.etcd.Name), nil
}

// commonRevision returns a current revision that both members have reached.
func (c comparison) commonRevision(ctx context.Context) (int64, error) {
	a, err := c.revision(ctx, c.etcd)
	if err != nil {
		return 0, err
	}
	b, err := c.revision(ctx, c.kvorum)
	return min(a, b), err
}

// keys compares all keys in pages, each at the same revision on both members. If that revision is
// compacted, the remaining pages are compared at a newer one.
func (c comparison) keys(ctx context.Context) (string, error) {
	first, err := c.commonRevision(ctx)
	if err != nil {
		return "", err
	}
	req := &pb.RangeRequest{
		Key: []byte{0}, RangeEnd: []byte{0}, Limit: minPageKeys, Revision: first,
		Serializable: true,
	}
	done, compactions := 0, 0
	for more := true; more; {
		page, err := c.page(ctx, req)
		if is(err, rpctypes.ErrCompacted) && compactions < maxCompactions {
			compactions++
			if req.Revision, err = c.commonRevision(ctx); err == nil {
				continue
			}
		}
		if err != nil {
			return "", err
		}
		c.progress(fmt.Sprintf("comparing %s keys: %d of %d", c.kvorum.Name, done+len(page.Kvs),
			int64(done)+page.Count))
		sizeBytes := 1
		for _, kv := range page.Kvs {
			sizeBytes += len(kv.Key) + len(kv.Value)
		}
		done, compactions, more = done+len(page.Kvs), 0, page.More && len(page.Kvs) > 0
		if more {
			req.Key = append(bytes.Clone(page.Kvs[len(page.Kvs)-1].Key), 0)
		}
		fits := req.Limit * pageBytes / int64(sizeBytes)
		req.Limit = max(minPageKeys, min(fits, 4*req.Limit, maxPageKeys))
	}
	at := fmt.Sprint("revision ", first)
	if req.Revision != first {
		at = fmt.Sprintf("revisions %d to %d, because of a compaction", first, req.Revision)
	}
	return fmt.Sprintf("%s with equal values, revisions and leases at %s",
		textutil.Pluralize(done, "key"), at), nil
}

// page reads one page from both members, and returns it if it is the same.
func (c comparison) page(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	want, err := c.read(ctx, c.etcd, req)
	if err != nil {
		return nil, err
	}
	got, err := c.read(ctx, c.kvorum, req)
	if err != nil {
		return nil, err
	}
	for i := range max(len(want.Kvs), len(got.Kvs)) {
		var key []byte
		var problem string
		switch {
		case i == len(got.Kvs) ||
			i < len(want.Kvs) && bytes.Compare(want.Kvs[i].Key, got.Kvs[i].Key) < 0:
			key, problem = want.Kvs[i].Key, "is missing"
		case i == len(want.Kvs) || !bytes.Equal(want.Kvs[i].Key, got.Kvs[i].Key):
			key, problem = got.Kvs[i].Key, "does not exist in etcd"
		case metadataOf(want.Kvs[i]) != metadataOf(got.Kvs[i]):
			key, problem = got.Kvs[i].Key, fmt.Sprintf("has %+v instead of %+v",
				metadataOf(got.Kvs[i]), metadataOf(want.Kvs[i]))
		case !bytes.Equal(want.Kvs[i].Value, got.Kvs[i].Value): // values may be secret
			key, problem = got.Kvs[i].Key, "has a different value"
		default:
			continue
		}
		return nil, differsf("at revision %d, key %.200q %s", req.Revision, key, problem)
	}
	want.More = want.More || got.More
	return want, nil
}

type metadata struct{ createRevision, modRevision, version, lease int64 }

func metadataOf(kv *mvccpb.KeyValue) metadata {
	return metadata{kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease}
}

// items maps the name of each lease, user or role to a description of its contents.
type items map[string]string

// stable compares data that cannot be read at a revision. It reads from etcd, Kvorum and etcd
// again, and compares the items that etcd reported unchanged. An item may have changed and changed
// back in between, so a difference counts only if it appears in maxRounds rounds.
func (c comparison) stable(
	ctx context.Context, list func(context.Context, *Member) (items, error),
) (items, error) {
	var suspects []string
	for round := 1; ; round++ {
		var seen [3]items
		for i, m := range []*Member{c.etcd, c.kvorum, c.etcd} {
			_, err := c.revision(ctx, m) // the lists are not linearizable themselves
			if err == nil {
				seen[i], err = list(ctx, m)
			}
			if err != nil {
				return nil, err
			}
		}
		before, got, after := seen[0], seen[1], seen[2]
		if round == 1 {
			suspects = slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(got))
		}
		suspects = slices.DeleteFunc(suspects, func(name string) bool {
			return before[name] != after[name] || got[name] == before[name]
		})
		if len(suspects) == 0 {
			return got, nil
		}
		if name := slices.Min(suspects); round == maxRounds {
			return nil, differsf("%.200s: found %.200q, expected %.200q", name, got[name],
				before[name])
		}
	}
}

// leases compares the lease IDs. Both programs request a lease's TTL from the leader, so that
// comparison would prove nothing, and the attached keys are compared with the keys.
func (c comparison) leases(ctx context.Context) (string, error) {
	all, err := c.stable(ctx, func(ctx context.Context, m *Member) (items, error) {
		resp, err := within(ctx, c.Timeout, m.conn.LeaseLeases)
		if err != nil {
			return nil, fmt.Errorf("failed to list the leases of %s: %w", m.Name, err)
		}
		found := make(items)
		for _, l := range resp.Leases {
			found["lease "+memberops.ID(uint64(l.ID))] = "granted"
		}
		return found, nil
	})
	return textutil.Pluralize(len(all), "lease") + " with equal IDs", err
}

// accounts compares the users, the roles and whether authentication is enabled. The API does not
// reveal password hashes.
func (c comparison) accounts(ctx context.Context) (string, error) {
	all, err := c.stable(ctx, func(ctx context.Context, m *Member) (items, error) {
		found, err := c.listAccounts(ctx, m.conn)
		if err != nil {
			return nil, fmt.Errorf("failed to list the users and roles of %s: %w", m.Name, err)
		}
		return found, nil
	})
	count := make(map[string]int)
	for name := range all {
		kind, _, _ := strings.Cut(name, " ")
		count[kind]++
	}
	return fmt.Sprintf("%s and %s with equal permissions", textutil.Pluralize(count["user"], "user"),
		textutil.Pluralize(count["role"], "role")), err
}

func (c comparison) listAccounts(ctx context.Context, conn *client.Client) (items, error) {
	a := authReader{ctx: ctx, conn: conn, timeout: c.Timeout}
	status := readAuth(&a, pb.AuthClient.AuthStatus, &pb.AuthStatusRequest{})
	found := items{"authentication": fmt.Sprint("enabled: ", status.GetEnabled())}
	users := readAuth(&a, pb.AuthClient.UserList, &pb.AuthUserListRequest{})
	for _, name := range users.GetUsers() {
		user := readAuth(&a, pb.AuthClient.UserGet, &pb.AuthUserGetRequest{Name: name})
		if user != nil {
			found["user "+name] = fmt.Sprint("roles: ", slices.Sorted(slices.Values(user.Roles)))
		}
	}
	roles := readAuth(&a, pb.AuthClient.RoleList, &pb.AuthRoleListRequest{})
	for _, name := range roles.GetRoles() {
		role := readAuth(&a, pb.AuthClient.RoleGet, &pb.AuthRoleGetRequest{Role: name})
		var granted []string
		for _, p := range role.GetPerm() {
			granted = append(granted, fmt.Sprintf("%v %q %q", p.PermType, p.Key, p.RangeEnd))
		}
		slices.Sort(granted)
		if name == "root" { // its permissions are implicit, and only some releases list them
			granted = nil
		}
		if role != nil {
			found["role "+name] = fmt.Sprint("permissions: ", granted)
		}
	}
	return found, a.err
}

// authReader holds the first error of a series of requests to the Auth service.
type authReader struct {
	ctx     context.Context
	conn    *client.Client
	timeout time.Duration
	err     error
}

// readAuth returns nil after an error, and for a user or role that has just been deleted.
func readAuth[Req, Resp any](
	a *authReader,
	call func(pb.AuthClient, context.Context, Req, ...grpc.CallOption) (*Resp, error), req Req,
) *Resp {
	if a.err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(a.ctx, a.timeout)
	defer cancel()
	resp, err := client.AuthRequest(ctx, a.conn, call, req)
	if !is(err, rpctypes.ErrUserNotFound) && !is(err, rpctypes.ErrRoleNotFound) {
		a.err = err
	}
	return resp
}
