package fault

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/lab/harness"
)

// lagFlags make members compact the Raft log early, so that a member that was down needs a
// snapshot.
var lagFlags = []string{"--snapshot-count=500", "--snapshot-catchup-entries=100"}

const (
	lagWrites      = 30_000
	lagWritesShort = 8_000
	lagWriters     = 64
)

// oddPairs are binary keys and values that text-handling code would corrupt.
var oddPairs = [][2]string{
	{"\x00", "\x00"}, {"\x00\x00", ""}, {"a\x00b", "\x00\x01\x00"}, {"\xff", "\xff\xfe"},
	{"\xff\xff", strings.Repeat("\xff", 5000)}, {"line\nbreak", "a\r\n\n"},
	{"\xc3\x28", "\xed\xa0\x80"}, {"%00/..//", "%00"}, {"ключ", "значение"}, {`"quoted"`, `\"`},
}

// TestLaggingMember writes many keys while one member is down, compacts the history, and restarts
// the member. The member must then hold the same data as the others, byte for byte, and again after
// all members are killed and restarted.
func TestLaggingMember(t *testing.T) {
	b := startTrial(t, harness.Config{Flags: lagFlags})
	ctx, cancel := context.WithTimeout(t.Context(), 2*phaseMax)
	defer cancel()
	must(t, b.lag(ctx))
	want, err := b.digest(ctx, 0, 0)
	must(t, err)
	if err := b.sameEverywhere(ctx, want); err != nil {
		t.Fatalf("after the lagging member restarted: %v", err)
	}
	everyone := []int{0, 1, 2}
	must(t, errors.Join(b.kill(everyone), b.start(everyone), b.serving(ctx)))
	if err := b.sameEverywhere(ctx, want); err != nil {
		t.Fatalf("after all members were killed: %v", err)
	}
}

// lag kills the last member, writes and compacts, and restarts the member.
func (b *trial) lag(ctx context.Context) error {
	const victim = members - 1
	if err := b.kill([]int{victim}); err != nil {
		return err
	}
	for _, kv := range oddPairs {
		if err := b.put(ctx, 0, []byte(kv[0]), []byte(kv[1])); err != nil {
			return err
		}
	}
	n := lagWrites
	if testing.Short() {
		n = lagWritesShort
	}
	if err := b.putMany(ctx, n); err != nil {
		return err
	}
	last, err := b.kv(0).DeleteRange(ctx, &pb.DeleteRangeRequest{
		Key: key(0, 0), RangeEnd: key(0, 100),
	})
	if err != nil {
		return err
	}
	if _, err := b.kv(0).Compact(ctx, &pb.CompactionRequest{
		Revision: last.Header.Revision, Physical: true,
	}); err != nil {
		return err
	}
	if err := b.start([]int{victim}); err != nil {
		return err
	}
	return b.serving(ctx)
}

// putMany puts n keys through the first two members.
func (b *trial) putMany(ctx context.Context, n int) error {
	errs := make([]error, lagWriters)
	var wg sync.WaitGroup
	for w := range lagWriters {
		wg.Go(func() {
			for i := w; i < n && errs[w] == nil; i += lagWriters {
				errs[w] = b.put(ctx, w%2, key(0, i), value(0, i))
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// put writes a key and retries on errors, because a write can be lost in a leader change.
func (b *trial) put(ctx context.Context, member int, key, value []byte) error {
	return poll.Until(ctx, fmt.Sprintf("put %q", key), func(ctx context.Context) error {
		_, err := b.kv(member).Put(ctx, &pb.PutRequest{Key: key, Value: value})
		return err
	})
}

// sameEverywhere checks oddPairs and the digest on every member.
func (b *trial) sameEverywhere(ctx context.Context, want digest) error {
	for m := range members {
		for _, kv := range oddPairs {
			resp, err := b.kv(m).Range(ctx, &pb.RangeRequest{Key: []byte(kv[0])})
			if err != nil {
				return fmt.Errorf("get %q from m%d: %w", kv[0], m+1, err)
			}
			if len(resp.Kvs) != 1 || string(resp.Kvs[0].Value) != kv[1] {
				return fmt.Errorf("key %q on m%d: got %v, want value %q", kv[0], m+1, resp.Kvs,
					kv[1])
			}
		}
		got, err := b.digest(ctx, m, 0)
		if err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("digest mismatch on member m%d", m+1)
		}
	}
	return nil
}
