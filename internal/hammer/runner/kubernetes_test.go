package runner

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/hammer/kubeload"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// TestKubernetesProfile checks that a run sends every kind of request and leaves no trace.
func TestKubernetesProfile(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	endpoint := newMember(t, "a")
	conn := open(t, endpoint)
	own, err := conn.Put(t.Context(), &pb.PutRequest{Key: []byte("/registry/pods/a/b")})
	if err != nil {
		t.Fatal(err)
	}
	out, err := try(t, "--endpoints", endpoint, "--profile", "kubernetes", "--nodes", "2",
		"--pods-per-node", "257", "--unthrottled", "--clients", "20", "--total", "2000",
		"--warm-up", "0", "-o", "json")
	var res Result
	if err := errors.Join(err, json.NewDecoder(strings.NewReader(out)).Decode(&res)); err != nil {
		t.Fatalf("%v: %.500s", err, out)
	}
	run, done := res.Runs[0], map[string]int64{}
	for _, kind := range run.Kinds {
		done[kind.Kind] = kind.Done
	}
	if run.All.Done != 2000 || len(done) != 8 {
		t.Errorf("requests by kind: %v; errors: %v", done, run.Errors)
	}
	puts := done["node-lease"] + done["node-status"] + done["pod-create"] + done["pod-update"]
	if k := run.Kubernetes; k.WatchEvents != puts*kubeload.APIServers || k.MissingEvents > 0 ||
		k.Error != "" || k.WatchLag.P50 <= 0 || k.Writes.P50 <= 0 || k.Sustained != nil {
		t.Errorf("after %d watched puts: %+v", puts, k)
	}
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true}
	for _, all.Revision = range []int64{0, own.Header.Revision} {
		if left, err := conn.Range(t.Context(), all); err != nil || left.Count != 1 {
			t.Errorf("revision %d has %d keys, want 1 (%v)", all.Revision, left.GetCount(), err)
		}
	}
	if left, err := conn.LeaseLeases(t.Context()); err != nil || len(left.Leases) > 0 {
		t.Errorf("leases are left: %v (%v)", left.GetLeases(), err)
	}
	out, err = try(t, "--endpoints", endpoint, "--profile", "kubernetes", "--nodes", "100",
		"--pods-per-node", "1", "--total", "3", "--warm-up", "0", "--compact-every", "1h")
	if err != nil || !strings.Contains(out, "discards the history of ALL keys") ||
		!strings.Contains(out, " 100 nodes: ") { // either result, depending on the machine
		t.Errorf("%v: %s", err, out)
	}
}

func TestKubernetesUsageErrors(t *testing.T) {
	endpoint := newMember(t, "a")
	for args, want := range map[string]string{
		"--nodes 5":                     "requires --profile",
		"--profile k8s":                 "unknown profile",
		"--profile kubernetes --verify": "cannot be combined",
		"--profile kubernetes --unthrottled --rate 5": "cannot be combined",
		"--profile kubernetes --rate 5,6":             "only --nodes",
		"--profile kubernetes --nodes 0":              "expected a number",
		"--profile kubernetes --nodes 5,5":            "ascending",
		"--profile kubernetes --nodes 1000001":        "from 1 to 1000000",
		"--profile kubernetes --pods-per-node 10001":  "from 1 to 999",
		"--profile kubernetes --pods-per-node 0":      "at least 1",
		"--profile kubernetes --compact-every 1ms":    "at least 1s",
		"--profile kubernetes --pod-bytes 7":          "8 to 40960",
		"--profile kubernetes --lists range,watch":    "range, stream or keys",
		"--profile kubernetes --nodes 100000":         "--quota-backend-bytes",
	} {
		_, err := try(t, append(strings.Fields(args), "--endpoints", endpoint)...)
		if !errors.As(err, new(*usage.Error)) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want a usage error with %q", args, err, want)
		}
	}
}
