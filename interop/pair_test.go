package interop

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
)

// stepTimeout bounds one request of a script.
const stepTimeout = 30 * time.Second

// side is one of the two clusters with connections to its members.
type side struct {
	name    string
	cluster *procs.Cluster
	conns   []*grpc.ClientConn // one per member
	client  *clientv3.Client   // connected to all members
}

// pair is the two clusters of a comparison.
type pair struct{ etcd, subject *side }

// dialMember connects to one member with large message limits and a short reconnect backoff.
func dialMember(addr string) (*grpc.ClientConn, error) {
	retry := backoff.Config{
		BaseDelay: 20 * time.Millisecond, Multiplier: 1.5, MaxDelay: 200 * time.Millisecond,
	}
	return grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: time.Second}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30), grpc.MaxCallSendMsgSize(1<<30)))
}

func startSide(
	ctx context.Context, dir, name string, system procs.System, size int,
) (*side, error) {
	start := procs.Start
	if name == "subject" && *subjectFlag == "logical" {
		start = startLogical
	}
	c, err := start(ctx, procs.Config{System: system, Size: size, Dir: filepath.Join(dir, name)})
	if err != nil {
		return nil, err
	}
	s := &side{name: name, cluster: c}
	for _, m := range c.Members {
		conn, err := dialMember(m.Client)
		if err != nil {
			s.close()
			return nil, err
		}
		s.conns = append(s.conns, conn)
	}
	s.client, err = clientv3.New(clientv3.Config{
		Endpoints: c.Endpoints(), DialTimeout: 10 * time.Second, Logger: zap.NewNop(),
	})
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *side) close() {
	if s.client != nil {
		_ = s.client.Close() // It only returns its own context cancellation.
	}
	for _, c := range s.conns {
		_ = c.Close()
	}
	s.cluster.Kill()
}

// startPair starts size members of etcd and of the subject, all with the given additional flags.
func startPair(ctx context.Context, dir string, size int, flags ...string) (*pair, error) {
	type result struct {
		side *side
		err  error
	}
	done := make(chan result, 1)
	go func() {
		s, err := startSide(ctx, dir, "subject", withFlags(shared.subject, flags), size)
		done <- result{s, err}
	}()
	etcd, err := startSide(ctx, dir, "etcd", withFlags(shared.etcd, flags), size)
	subject := <-done
	if err := errors.Join(err, subject.err); err != nil {
		for _, s := range []*side{etcd, subject.side} {
			if s != nil {
				s.close()
			}
		}
		return nil, err
	}
	return &pair{etcd, subject.side}, nil
}

// withFlags returns the system with additional flags for each member.
func withFlags(s procs.System, flags []string) procs.System {
	s.Extra = slices.Concat(s.Extra, flags)
	return s
}

func (p *pair) close() {
	p.etcd.close()
	p.subject.close()
}

// ownPair starts a dedicated pair with the given flags and stops it when the test ends.
func ownPair(t *testing.T, size int, flags ...string) *pair {
	t.Helper()
	dir := filepath.Join(shared.dir, strings.ReplaceAll(t.Name(), "/", "-"))
	p, err := startPair(t.Context(), dir, size, flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.close)
	return p
}

// align empties both sides, advances them to the same revision, compacts the history and returns
// that revision.
func (p *pair) align(t *testing.T) (revision int64) {
	t.Helper()
	var top int64
	for _, s := range []*side{p.etcd, p.subject} {
		rev, err := s.empty(t.Context())
		if err != nil {
			t.Fatalf("align both sides: %s: %v", s.name, err)
		}
		top = max(top, rev)
	}
	for _, s := range []*side{p.etcd, p.subject} {
		if err := s.advance(t.Context(), top+2); err != nil {
			t.Fatalf("align both sides: %s: %v", s.name, err)
		}
	}
	return top + 2
}

// empty revokes all leases, deletes all keys and returns the revision.
func (s *side) empty(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := s.revokeAll(ctx); err != nil {
		return 0, err
	}
	resp, err := s.kv(0).DeleteRange(ctx, &pb.DeleteRangeRequest{
		Key: []byte{0}, RangeEnd: []byte{0},
	})
	return resp.GetHeader().GetRevision(), err
}

// revokeAll waits for member 0 to catch up and revokes all of its leases.
func (s *side) revokeAll(ctx context.Context) error {
	catchUp(ctx, s.kv(0))
	leases, err := pb.NewLeaseClient(s.conns[0]).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		return fmt.Errorf("list the leases: %w", err)
	}
	for _, l := range leases.Leases {
		if _, err := s.client.Revoke(ctx, clientv3.LeaseID(l.ID)); err != nil &&
			!errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return fmt.Errorf("revoke a lease: %w", err)
		}
	}
	return nil
}

// advance writes until the revision is target, which must be at least two ahead, and leaves no key
// behind. It waits for every member, because local requests such as a watch return its revision.
func (s *side) advance(ctx context.Context, target int64) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	key := []byte("align")
	resp, err := s.kv(0).Put(ctx, &pb.PutRequest{Key: key})
	if err != nil {
		return err
	}
	missing := target - 1 - resp.Header.Revision
	if missing < 0 {
		return fmt.Errorf("revision %d after a put, want at most %d", resp.Header.Revision,
			target-1)
	}
	if err := s.putMany(ctx, key, missing); err != nil {
		return err
	}
	if _, err := s.kv(0).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key}); err != nil {
		return err
	}
	if _, err := s.kv(0).Compact(ctx, &pb.CompactionRequest{Revision: target}); err != nil {
		return err
	}
	for member := range s.conns {
		if _, err := s.kv(member).Range(ctx, &pb.RangeRequest{Key: key}); err != nil {
			return fmt.Errorf("wait for member %d: %w", member+1, err)
		}
	}
	return nil
}

// putMany writes one key n times, concurrently.
func (s *side) putMany(ctx context.Context, key []byte, n int64) error {
	const writers = 64
	errs := make([]error, writers)
	var wg sync.WaitGroup
	for w := range int64(writers) {
		wg.Go(func() {
			for i := w; i < n && errs[w] == nil; i += writers {
				_, errs[w] = s.kv(0).Put(ctx, &pb.PutRequest{Key: key})
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// kv returns the KV client of member i, modulo the cluster size.
func (s *side) kv(i int) pb.KVClient { return pb.NewKVClient(s.conns[i%len(s.conns)]) }
