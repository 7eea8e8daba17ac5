package fault

import (
	"context"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/lab/load"
)

const (
	// writersPerMember is the number of writers pinned to each member.
	writersPerMember = 2
	// writeMax is the deadline for one write. A write that was in flight when a member died may
	// never get a response, so the writer abandons it and continues.
	writeMax = 3 * time.Second
	// writePause is how long a writer waits after an error.
	writePause = 20 * time.Millisecond
	// deleteBehind is the distance in sequence numbers between a writer's puts and its deletes. It
	// deletes every second key.
	deleteBehind = 500
)

// startWriters starts the writers that are pinned to each member, and one on each of the other
// connections. The ledger numbers those connections after the members.
func (b *trial) startWriters(others ...*grpc.ClientConn) *load.Writes {
	conns := slices.Concat(b.conns, others)
	return b.startWritersOn(conns, append(slices.Repeat(seq(b.Size), writersPerMember-1),
		seq(len(conns))...), 0)
}

// startWritersOn starts a new ledger, and a writer for each element of targets, which is an index
// in conns.
func (b *trial) startWritersOn(
	conns []*grpc.ClientConn, targets []int, interval time.Duration,
) *load.Writes {
	b.ledger = newLedger(len(targets), len(conns))
	return load.Start(b.Ctx, b.T, load.Config{
		Writers: len(targets), Interval: interval, Timeout: writeMax, Backoff: writePause,
		Write: func(ctx context.Context, writer, _ int) (load.Write, error) {
			member := targets[writer]
			return load.Write{}, b.ledger.write(ctx, conns[member], writer, member)
		},
	})
}

// write puts a writer's next key and, on every second call, deletes an old one.
func (l *ledger) write(ctx context.Context, conn *grpc.ClientConn, writer, member int) error {
	kv := pb.NewKVClient(conn)
	seq := l.sending(writer)
	put, err := kv.Put(ctx, &pb.PutRequest{Key: key(writer, seq), Value: value(writer, seq)})
	if err != nil {
		return fmt.Errorf("put %d: %w", seq, err)
	}
	l.acked(writer, seq, member, put.Header)
	old := seq - deleteBehind
	if old%2 != 0 || !l.deleting(writer, old) {
		return nil
	}
	del, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key(writer, old)})
	if err != nil {
		return fmt.Errorf("delete %d: %w", old, err)
	}
	l.deleted(writer, old, member, del.Header)
	return nil
}
