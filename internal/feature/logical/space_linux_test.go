package logical_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/node"
)

// noise returns a value that cannot be compressed.
func noise(sizeBytes int) []byte {
	value := make([]byte, sizeBytes)
	_, _ = rand.Read(value) // never fails
	return value
}

func (f *fleet) update(req *clusterspb.ClusterUpdateRequest) {
	f.t.Helper()
	send(f, clientPort, (*client.Client).ClusterUpdate, req)
}

func TestAutopilotDiscardsHistoryOnlyOnRequest(t *testing.T) {
	f := startTuned(t, 1, func(_ int, cfg *node.Config) { cfg.Server.Autopilot = true })
	req := f.request("a")
	req.Settings.QuotaBytes = 2 << 20
	port, value := f.create(req), noise(100<<10)
	first := f.put(port, "k", "first")
	last := first
	f.rejects(port, codes.ResourceExhausted, "space exceeded",
		func(ctx context.Context, c *client.Client) error {
			for range 40 {
				resp, err := c.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: value})
				if err != nil {
					return err
				}
				last = resp.Header.Revision
			}
			return nil
		})
	f.await("a", clusterspb.StateDegraded)
	send(f, port, (*client.Client).Range, &pb.RangeRequest{Key: []byte("k"), Revision: first})
	send(f, port, (*client.Client).Compact, last)
	f.put(port, "k", "the alarm has been cleared")

	f.update(&clusterspb.ClusterUpdateRequest{Name: "a", Autopilot: new(true)})
	put := &pb.PutRequest{Key: []byte("k"), Value: noise(300 << 10)}
	for range 60 {
		send(f, port, (*client.Client).Put, put)
	}
	f.eventually(func(context.Context) error {
		f.put(port, "k", "v") // the log is truncated after a write
		files, _ := filepath.Glob(filepath.Join(f.memberDirs(1, "a")[0], "log", "*"))
		var size int64
		for _, file := range files {
			if info, err := os.Stat(file); err == nil {
				size += info.Size()
			}
		}
		if size == 0 || size > 14<<20 {
			return fmt.Errorf("the Raft log has %d bytes", size)
		}
		return nil
	})
}

func TestReservedQuotasFitTheDisk(t *testing.T) {
	f := startTuned(t, 1, func(_ int, cfg *node.Config) {
		cfg.Server.FS, cfg.ReserveQuotas = newFaultyDisk(), true // 512 GiB is free
	})
	a, b := f.request("a"), f.request("b")
	a.Settings.QuotaBytes, b.Settings.QuotaBytes = 200<<30, 100<<30
	f.create(a)
	f.rejects(clientPort, codes.FailedPrecondition, "of disk space left", creation(b))
	f.update(&clusterspb.ClusterUpdateRequest{Name: "a", QuotaBytes: new(int64(100 << 30))})
	f.create(b)
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "b"}) // it may be undeleted
	f.update(&clusterspb.ClusterUpdateRequest{Name: "a", QuotaBytes: new(int64(150 << 30))})
	f.rejects(clientPort, codes.FailedPrecondition, "--reserve-quotas",
		func(ctx context.Context, root *client.Client) error {
			_, err := root.ClusterUpdate(ctx,
				&clusterspb.ClusterUpdateRequest{Name: "a", QuotaBytes: new(int64(160 << 30))})
			return err
		})
}
