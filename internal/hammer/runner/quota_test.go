package runner

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node"
)

// newSmallMember runs a single-member cluster with the given quota in bytes.
func newSmallMember(t *testing.T, quota int64) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg := node.Config{
		Server:          member.Config{Name: member.DefaultName, DataDir: t.TempDir()},
		ClientListeners: []net.Listener{l},
	}
	cfg.Server.Tuning.QuotaBytes = quota
	n, err := node.Open(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return l.Addr().String()
}

// TestTheLoadEndsBeforeTheClusterIsFull checks that other clients can still write, even if the load
// could fill the quota between two size readings.
func TestTheLoadEndsBeforeTheClusterIsFull(t *testing.T) {
	a := newSmallMember(t, 8<<20)
	out, err := try(t, "--endpoints", a, "--duration", "1h", "--clients", "50", "--mix", "put",
		"--value-size", "256KiB", "--keys", "10", "--warm-up", "0")
	if !errors.Is(err, errInterrupted) || strings.Contains(out, "alarm disarm") ||
		!strings.Contains(out, "of its 8.0 MiB quota, and the cluster would soon reject") {
		t.Errorf("%v: %s", err, out)
	}
	conn, err := client.Open(client.Config{Endpoints: []string{a}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	big := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<18)}
	if _, err := conn.Put(t.Context(), big); err != nil {
		t.Errorf("write by another client: %v", err)
	}
	for err == nil { // fill the quota
		_, err = conn.Put(t.Context(), big)
	}
	out, err = try(t, "--endpoints", a, "--total", "10", "--mix", "put", "--warm-up", "0")
	if err == nil || !strings.Contains(out, "\n  kvorum alarm disarm --endpoints="+a+"\n") {
		t.Errorf("a cluster that is full: %v: %s", err, out)
	}
}

// TestSizeLimit checks that the load may use half of the remaining space of a nearly full cluster.
func TestSizeLimit(t *testing.T) {
	for before, want := range map[int64]int64{0: 80, 50: 80, 60: 80, 90: 95, 100: 100} {
		if got := (space{sizeBytes: before}).sizeLimit(100); got != want {
			t.Errorf("with %d of 100: up to %d, want %d", before, got, want)
		}
	}
}
