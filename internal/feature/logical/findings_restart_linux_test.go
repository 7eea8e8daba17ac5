package logical_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

func TestFindingsBeforeARestart(t *testing.T) {
	f, disk := newFleet(t, 3), newFaultyDisk()
	ca, other := certtest.NewAuthority(t, f.dir, "ca"), certtest.NewAuthority(t, f.dir, "other")
	hosts := []string{f.subnet + "1", f.subnet + "2", f.subnet + "3", "127.0.0.1"}
	pairs := map[bool]certtest.Pair{
		false: ca.Issue("rest", "rest", hosts...), true: ca.Issue("m3", "m3", hosts...),
	}
	// Only m3 trusts the other CA, so that only a handshake shows what its peers reject.
	trusted := map[bool]string{false: ca.File, true: filepath.Join(f.dir, "both.crt")}
	first, err1 := os.ReadFile(ca.File)
	second, err2 := os.ReadFile(other.File)
	f.must(errors.Join(err1, err2, os.WriteFile(trusted[true], append(first, second...), 0o600)))
	renew := func() { ca.Issue("m3", "m3", hosts...) }
	f.tune = func(i int, cfg *node.Config) {
		if cfg.Peers[0].Scheme, cfg.HasPeers = "https", true; i == 3 {
			cfg.Server.FS = disk
		}
		for _, urls := range cfg.Server.InitialCluster {
			urls[0] = "https" + urls[0][len("http"):]
		}
		own := pairs[i == 3]
		cfg.PeerTLS.Options = tlsconfig.Options{
			CertFile: own.Cert, KeyFile: own.Key, TrustedCAFile: trusted[i == 3],
		}
	}
	f.startAll()
	f.create(f.request("a"))
	f.awaitCanStop(3)

	other.Issue("m3", "m3", hosts...)
	f.stopShows(renew, 3, health.RestartFails, "a new connection to m")
	disk.full.Store(true)
	f.stopShows(func() { disk.full.Store(false) }, 3, health.RestartFails, "free space")

	ca.Issue("m3", "m3", hosts[0]) // as if it had been copied from another member
	f.shows(renew, health.TLSInvalid)
	ca.IssueDue("m3", "m3", hosts...)
	f.shows(func() { f.awaitCanStop(3); renew() }, health.CertificateExpiring)
	ca.IssueExpired("m3", "m3", hosts...)
	f.shows(renew, health.CertificateExpired)
	const series = `kvorum_certificate_expiry_timestamp_seconds{kind="ca",port="peer"}`
	if text, err := f.page(t.Context(), 3, "/metrics"); !strings.Contains(text, series) {
		t.Errorf("%s is missing (%v)", series, err)
	}

	segments, _ := filepath.Glob(filepath.Join(f.memberDirs(3, "a")[0], "log", "0*"))
	segment, err := os.OpenFile(segments[len(segments)-1], os.O_WRONLY, 0)
	f.must(err)
	_, err = segment.WriteString("corrupt")
	f.must(errors.Join(err, segment.Close()))
	if err := f.obstacles(t.Context(), 3); !strings.Contains(fmt.Sprint(err), "checksum") {
		t.Errorf("with a corrupt Raft log of a tenant: %v", err)
	}
}

func TestFindingsOfAHangingDisk(t *testing.T) {
	disk := newFaultyDisk()
	f := startTuned(t, 1, func(_ int, cfg *node.Config) { cfg.Server.FS = disk })
	f.put(clientPort, "k", "v")
	resume, c := disk.stall(t, ""), f.client(nil, clientPort, 1)
	defer c.Close()
	var writing sync.WaitGroup
	defer writing.Wait()
	writing.Go(func() { _, _ = c.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}) })
	f.shows(resume, health.DiskStalled, health.WritesStalled)
}

// The leader's Raft log works, but its database cannot flush, and soon has no memtable left.
func TestFindingsOfAHangingDatabase(t *testing.T) {
	disks := map[int]*faultyDisk{1: newFaultyDisk(), 2: newFaultyDisk(), 3: newFaultyDisk()}
	f := startTuned(t, 3, func(i int, cfg *node.Config) {
		cfg.Server.FS, cfg.Server.Store.MemTableBytes = disks[i], 256<<10
		cfg.Server.Store.WriteBufferBytes = 1 << 20
	})
	f.put(clientPort, "k", "v")
	leader := 1
	f.with(clientPort, func(ctx context.Context, c *client.Client) error {
		status, err := c.Status(ctx)
		for leader = 1; leader <= 3; leader++ {
			if f.nodes[leader].ID() == status.GetLeader() {
				return nil
			}
		}
		return errors.Join(errors.New("no leader"), err)
	})
	resume, c := disks[leader].stall(t, ".sst"), f.client(nil, clientPort, leader%3+1)
	defer resume()
	defer c.Close()
	value := make([]byte, 100<<10)
	_, _ = rand.Read(value) // the store would compress zeros
	for range 20 {
		f.eventually(func(ctx context.Context) error {
			_, err := c.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: value})
			return err
		})
	}
	f.shows(func() {
		f.eventually(func(ctx context.Context) error {
			text, err := f.page(ctx, leader, "/metrics")
			if err == nil && !strings.Contains(text, "etcd_server_is_leader 0") {
				err = errors.New("the stalled member still leads")
			}
			return err
		})
		resume()
	}, health.ApplyStalled)
}

func TestFindingsOfPlacement(t *testing.T) {
	f := startTuned(t, 4, func(i int, cfg *node.Config) { cfg.Zone = fmt.Sprint("z", i%3) })
	old := filepath.Join(f.dataDir(1), datadir.RecoveryCopyPrefix+"1")
	f.must(errors.Join(os.Mkdir(old, 0o700), os.WriteFile(old+"/data", []byte("x"), 0o600)))
	f.shows(func() {
		f.must(os.RemoveAll(old))
		id := f.nodes[4].ID()
		f.stop(4)
		send(f, clientPort, (*client.Client).MemberRemove, id)
	}, health.ZoneCritical, health.EvenVoters, health.OldCopies)
}
