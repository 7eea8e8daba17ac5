package source

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/ops/moment"
)

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

// model is the history that a test has written. Index 0 is revision 2.
type model []Change

func (m model) at(revision int64, want func(string) bool) map[string]string {
	values := map[string]string{}
	for _, c := range m[:revision-1] {
		delete(values, c.Key)
		if c.Value != nil && want(c.Key) {
			values[c.Key] = string(c.Value)
		}
	}
	return values
}

func describe(c Change) string {
	return fmt.Sprintf("%d %s %s>%s", c.Revision, c.Key, c.Previous, c.Value)
}

// TestSourcesMatchTheModel reads one member through Kvorum's API, etcd's API and a snapshot.
func TestSourcesMatchTheModel(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	run := func(args ...string) {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	binary, file := filepath.Join(dir, "kvorum"), filepath.Join(dir, "snapshot.db")
	run("go", "build", "-C", "../../..", "-o", binary, "./cmd/kvorum")
	free := must(procs.FreePorts(2))
	member := &procs.Member{Log: filepath.Join(dir, "log"), Command: []string{
		binary, "serve", "--listen-client-urls=http://" + free[0],
		"--advertise-client-urls=http://" + free[0], "--listen-peer-urls=http://" + free[1],
	}}
	if err := errors.Join(member.Start(), member.Ready(ctx)); err != nil {
		t.Fatal(err)
	}
	defer member.Kill()
	config := client.Config{Endpoints: free[:1]}
	c := must(client.Open(config))
	defer c.Close()

	const compacted, last = 40, 120
	var written model
	r, values := rand.New(rand.NewPCG(1, 2)), map[string][]byte{}
	for revision := int64(2); revision <= last; revision++ {
		key := fmt.Sprintf("/r/%d/%d", r.IntN(3), r.IntN(4))
		change := Change{Key: key, Revision: revision, Previous: values[key]}
		if change.Previous != nil && r.IntN(3) == 0 {
			must(c.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(key)}))
		} else {
			change.Value = fmt.Append(nil, revision)
			must(c.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: change.Value}))
		}
		values[key], written = change.Value, append(written, change)
	}
	must(c.Compact(ctx, compacted))
	run(binary, "snapshot", "save", file, "--endpoints="+config.Endpoints[0])
	live := must(Connect(ctx, config, "/r/", nil))
	defer live.Close()
	saved := must(OpenSnapshot(file))
	defer saved.Close()

	ranges := []Range{Prefix("/r/0/"), Key("/r/2/1")}
	isEven := func(key string) bool {
		return strings.HasSuffix(key, "0") || strings.HasSuffix(key, "2")
	}
	sources := map[string]Source{"kvorum": live, "etcd": &live.(*kvorum).etcd, "file": saved}
	for name, s := range sources {
		for _, revision := range []int64{compacted, 77, last} {
			got := map[string]string{}
			err := s.Read(ctx, revision, []Range{Prefix("/r/")}, isEven,
				func(key string, value []byte) { got[key] = string(value) })
			if want := written.at(revision, isEven); err != nil || !maps.Equal(got, want) {
				t.Errorf("%s at %d: got %v, %v, want %v", name, revision, got, err, want)
			}
		}
		err := s.Read(ctx, compacted-1, ranges, nil, func(string, []byte) {})
		if err == nil || !strings.Contains(err.Error(), "specify") {
			t.Errorf("%s before the compaction: %v", name, err)
		}
		for _, since := range []int64{1, compacted + 1, 90} {
			var got, want []string
			for _, c := range written[max(since, compacted+1)-2 : 110-1] {
				if contains(ranges, c.Key) {
					want = append(want, describe(c))
				}
			}
			gaps, err := s.Changes(ctx, ranges, moment.Moment{Revision: since}, 110,
				func(c Change) { got = append(got, describe(c)) })
			slices.Sort(got)
			slices.Sort(want)
			if err != nil || !slices.Equal(got, want) || (len(gaps) > 0) != (since == 1) {
				t.Errorf("%s since %d: got %v with gaps %v, %v, want %v", name, since, got, gaps,
					err, want)
			}
		}
		revision, err := s.Revision(ctx, moment.Moment{Time: time.Now().Add(time.Second)})
		if (name == "etcd") != (err == errNoTimes) || (err == nil && revision != last) {
			t.Errorf("%s now: revision %d, %v", name, revision, err)
		}
	}
}
