package archive

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/archive/place"
)

var (
	duration = flag.Duration("duration", 20*time.Second, "how long to keep killing members")
	storage  = flag.String("store", "directory", "archive store: directory, or versitygw for S3")
	restores = flag.Int("restores", 20, "number of random revisions to restore")
	seed     = flag.Uint64("seed", 1, "random seed for kills and revisions")
)

const (
	size    = 3
	writers = 16
	// stepMax is the timeout for every wait.
	stepMax = 90 * time.Second
	// markMax is the maximum archive lag. It applies once the store and the archiving member have
	// both been running for that long.
	markMax = 10 * time.Second
)

var must = harness.Must

// startStore returns the archive's location. For S3 it also starts and returns the server.
func startStore(t *testing.T, dir string) (url string, server *harness.Member) {
	t.Helper()
	if *storage == "directory" {
		return filepath.Join(dir, "archive"), nil
	}
	binary, err := harness.Builder(t).Build(t.Context(), "lab/harness/programs/versitygw", "versitygw",
		"github.com/versity/versitygw/cmd/versitygw")
	must(t, err)
	files := filepath.Join(dir, "s3")
	must(t, os.MkdirAll(filepath.Join(files, "backups"), 0o700))
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secretsecret",
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_REGION": "us-east-1",
	} {
		t.Setenv(name, value)
	}
	c := harness.NewCluster(t, harness.Config{
		Size: 1, Program: []string{binary, "--access=key", "--secret=secretsecret"},
		Args: func(m *harness.Member) []string {
			return []string{"--port=" + m.Client, "posix", files}
		},
	})
	must(t, c.Members[0].Start())
	c.Members[0].AwaitLog("listening on")
	return "s3://backups/kvorum?endpoint=http://" + c.Members[0].Client, c.Members[0]
}

// TestKills kills members and the object store under write load, and then checks that revisions
// restored from the archive match the cluster.
func TestKills(t *testing.T) {
	url, server := startStore(t, t.TempDir())
	c := harness.StartCluster(t, harness.Config{
		Size: size, Flags: []string{"--archive=" + url, "--archive-try-interval=15s"},
	})
	clients := c.Clients()
	first, err := clients[0].Put(t.Context(), "first", "1")
	must(t, err)
	rng := rand.New(rand.NewPCG(*seed, 0))
	l := startLoad(t, clients)
	targets := c.Members
	if server != nil {
		targets = append(targets[:size:size], server)
	}
	s, err := place.Open(url, "", false)
	must(t, err)
	// A new leader continues an archive only once that has a log entry to compare with its own.
	caughtUp(t, s, caughtUp(t, s, first.Header.Revision)+1)
	w := startLagMonitor(t, s, l, clients, c.Members[:size:size], server)
	kills := killFor(t, rng, targets)
	c.AwaitServing(c.Members...)
	checks := w.end()
	l.Stop()
	acked := l.Newest()
	until := caughtUp(t, s, acked)
	problems, err := archive.Verify(t.Context(), s, nil)
	must(t, err)
	if len(problems) > 0 {
		t.Errorf("verify: %v", problems)
	}
	from := firstRevision(t, s, first.Header.Revision)
	for i := range *restores {
		check(t, s, clients[i%size], from+rng.Int64N(until-from+1))
	}
	t.Logf("%d kills in %v; %d writes acknowledged up to revision %d; %d archive lag checks; %d "+
		"states restored from revision %d or later", kills, *duration,
		len(l.Acked()), acked, checks, *restores, from)
}

// startLoad starts writers that put, delete and run transactions on a few hundred keys.
func startLoad(t *testing.T, clients []*clientv3.Client) *load.Writes {
	return load.Start(t.Context(), t, load.Config{
		Writers: writers, Timeout: 5 * time.Second,
		Write: func(ctx context.Context, writer, n int) (load.Write, error) {
			rng := rand.New(rand.NewPCG(*seed, uint64(writer)<<32|uint64(n)))
			header, err := write(ctx, clients[writer%len(clients)], rng, n)
			return load.Write{Revision: header.GetRevision()}, err
		},
	})
}

// write sends a random write.
func write(
	ctx context.Context, c *clientv3.Client, rng *rand.Rand, n int,
) (*pb.ResponseHeader, error) {
	key := func() string { return fmt.Sprint("key", rng.IntN(300)) }
	switch rng.IntN(8) {
	case 0:
		r, err := c.Delete(ctx, key())
		return (*pb.DeleteRangeResponse)(r).GetHeader(), err
	case 1:
		txn := c.Txn(ctx).Then(clientv3.OpPut(key(), "txn"), clientv3.OpPut(key()+"/x", "y"))
		r, err := txn.Commit()
		return (*pb.TxnResponse)(r).GetHeader(), err
	default:
		r, err := c.Put(ctx, key(), fmt.Sprint("value", n))
		return (*pb.PutResponse)(r).GetHeader(), err
	}
}

// killFor kills and restarts random processes, one at a time, for the -duration.
func killFor(t *testing.T, rng *rand.Rand, targets []*harness.Member) (kills int) {
	t.Helper()
	pause := func(most time.Duration) { <-time.After(time.Duration(rng.Int64N(int64(most)))) }
	for end := time.Now().Add(*duration); time.Now().Before(end); kills++ {
		if rng.IntN(15) == 0 {
			pause(2 * markMax) // long enough for the lag limit to apply
		}
		pause(3 * time.Second)
		m := targets[rng.IntN(len(targets))]
		must(t, m.Kill())
		pause(2 * time.Second)
		must(t, m.Start())
		ctx, cancel := context.WithTimeout(t.Context(), stepMax)
		must(t, m.Printed(ctx))
		cancel()
	}
	return kills
}

// caughtUp waits until the archive contains the acknowledged revision and returns the archive's
// latest revision.
func caughtUp(t *testing.T, s archive.Store, acked int64) int64 {
	t.Helper()
	began, limit := time.Now(), stepMax
	if *bounds {
		limit = markMax
	}
	for {
		c, err := archive.Load(t.Context(), s)
		must(t, err)
		now, _ := c.Newest()
		switch {
		case int64(now.Label) >= acked:
			t.Logf("the archive caught up %v after the last write", time.Since(began))
			return int64(now.Label)
		case time.Since(began) > limit:
			t.Fatalf("the archive is at revision %d after %v, want %d", now.Label,
				time.Since(began), acked)
		}
		<-time.After(100 * time.Millisecond)
	}
}

// firstRevision returns the first restorable revision that is not before started. It fails the test
// if the archive has gaps.
func firstRevision(t *testing.T, s archive.Store, started int64) int64 {
	t.Helper()
	c, err := archive.Load(t.Context(), s)
	must(t, err)
	spans := c.Spans()
	if len(spans) != 1 {
		t.Errorf("the archive has gaps: %+v", spans)
	}
	return max(started, int64(spans[0].From.Label))
}

// check restores a revision and compares it with a member's state at that revision.
func check(t *testing.T, s archive.Store, c *clientv3.Client, revision int64) {
	t.Helper()
	state := restore.NewState(store.Options{FS: vfs.NewMem(), Dir: "state"})
	defer state.Close()
	_, err := archive.Restore(t.Context(), s, archive.Point{Label: uint64(revision)}, state, nil)
	must(t, err)
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	got, err := state.Store().Range(t.Context(), all)
	must(t, err)
	want, err := c.Get(t.Context(), "", clientv3.WithPrefix(), clientv3.WithRev(revision))
	must(t, err)
	if got.Header.Revision != revision || fmt.Sprint(got.Kvs) != fmt.Sprint(want.Kvs) {
		t.Errorf("revision %d: restored %d keys at %d, want %d", revision, len(got.Kvs),
			got.Header.Revision, len(want.Kvs))
	}
	hash, err := state.Store().HashAt(t.Context(), revision, mvcc.HashRetained)
	must(t, err)
	theirs, err := c.HashKV(t.Context(), c.Endpoints()[0], revision)
	must(t, err)
	if hash.Hash != theirs.Hash {
		t.Errorf("revision %d: hash %x, want %x", revision, hash.Hash, theirs.Hash)
	}
}
