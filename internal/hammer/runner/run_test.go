package runner

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/hammer/workload"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// newMember runs a cluster of one member and returns its address.
func newMember(t *testing.T, token string) string {
	t.Helper()
	return newMemberOf(t, kvorum.Config{InitialClusterToken: token})
}

func newMemberOf(t *testing.T, cfg kvorum.Config) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg.DataDir, cfg.ClientListeners = t.TempDir(), []net.Listener{l}
	m, err := kvorum.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return l.Addr().String()
}

// try runs the command and returns its output.
func try(t *testing.T, args ...string) (string, error) {
	t.Helper()
	f := &Flags{}
	var out bytes.Buffer
	cmd := &cobra.Command{Use: "hammer", SilenceErrors: true, SilenceUsage: true}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return f.Run(cmd.Context(), "version", &out, &out)
	}
	f.Add(cmd)
	cmd.SetArgs(append([]string{"--timeout", "1m"}, args...)) // the machine may be slow
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// TestTwoClustersAsOneAreFound passes the endpoints of two clusters as if they were one.
func TestTwoClustersAsOneAreFound(t *testing.T) {
	t.Parallel()
	a, b := newMember(t, "a"), newMember(t, "b")
	page := filepath.Join(t.TempDir(), "report.html")
	out, err := try(t, "--endpoints", a+","+b, "--clients", "4", "--total", "300", "--keys",
		"100", "--warm-up", "0", "--verify", "--report", page, "-o", "json")
	if exit := (procgroup.ExitError{}); !errors.As(err, &exit) || exit.Status != ExitViolation {
		t.Fatalf("got %v, want exit status %d: %s", err, ExitViolation, out)
	}
	var res Result
	if err := json.Unmarshal([]byte(out), &res); err != nil || res.OK {
		t.Fatalf("%v: %s", err, out)
	}
	broken := map[string]bool{}
	for _, v := range res.Runs[0].Verdict.Violations {
		broken[v.Check] = true
	}
	// Both the cluster IDs and the responses themselves reveal it.
	if !broken["one cluster"] || !broken["revisions"] || !broken["real time"] {
		t.Errorf("violations: %v", broken)
	}
	if text, err := os.ReadFile(page); err != nil || !bytes.Contains(text, []byte("real time")) {
		t.Errorf("the report lacks the violation: %v", err)
	}
	for _, endpoint := range []string{a, b} {
		left, err := open(t, endpoint).Range(t.Context(), &pb.RangeRequest{
			Key: []byte("hammer/"), RangeEnd: []byte("hammer0"), CountOnly: true,
		})
		if err != nil || left.Count > 0 {
			t.Errorf("%d keys are left at %s (%v)", left.GetCount(), endpoint, err)
		}
	}
	if _, err := try(t, "--endpoints", a+","+b); !errors.As(err, new(*usage.Error)) ||
		!strings.Contains(err.Error(), "belongs to cluster") {
		t.Errorf("without --verify: %v", err)
	}
}

// TestAllChecksPass verifies a single member with every request type.
func TestAllChecksPass(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	a := newMember(t, "a")
	args := []string{
		"--endpoints", a, "--clients", "8", "--total", "600", "--keys", "60", "--warm-up", "0",
	}
	out, err := try(t, append(args, "--verify", "--mix",
		"put=5,get=5,range=2,delete=3,txn=5,watch=1,lease=1,lock=1", "--value-size", "20-300")...)
	if err != nil || !strings.Contains(out, "All consistency checks passed: ") ||
		!strings.Contains(out, "Porcupine checked 12 keys") {
		t.Fatalf("%v: %s", err, out)
	}
	for _, kind := range strings.Fields("put get range delete txn watch lease lock") {
		if !strings.Contains(out, "\n"+kind+" ") {
			t.Errorf("there is no line for %s: %s", kind, out)
		}
	}
	out, err = try(t, append(args, "--verify", "--rest")...)
	if err != nil || !strings.Contains(out, "All consistency checks passed: ") ||
		!strings.Contains(out, "over the REST API") {
		t.Errorf("over the REST API: %v: %s", err, out)
	}
	out, err = try(t, append(args, "--clients", "1,4", "--rate", "0,5000", "-o", "csv")...)
	rows, csvErr := csv.NewReader(strings.NewReader(out)).ReadAll()
	if err != nil || csvErr != nil || len(rows) != 1+4*3 {
		t.Errorf("a sweep: %v, %v: %s", err, csvErr, out)
	}
}

// TestSuggestedCommandsTargetTheLoadedCluster checks that a suggested command has the endpoints
// that received the load exactly once, regardless of how they were selected.
func TestSuggestedCommandsTargetTheLoadedCluster(t *testing.T) {
	const want = "kvorum compact 7 --endpoints=127.0.0.1:1,127.0.0.1:2 --cacert=ca.pem"
	for _, args := range [][]string{
		{"--dir", "other", "--faults=kill"}, {"--endpoints", "127.0.0.1:1,127.0.0.1:2"}, nil,
	} {
		f, cmd := &Flags{}, &cobra.Command{}
		f.Add(cmd)
		if err := cmd.ParseFlags(append(args, "--cacert", "ca.pem")); err != nil {
			t.Fatal(err)
		}
		s := target{flags: f, endpoints: []string{"127.0.0.1:1", "127.0.0.1:2"}}
		if got := s.command("compact 7"); got != want {
			t.Errorf("%q: got %q, want %q", args, got, want)
		}
	}
}

// TestGrowthIsReported checks that a run warns in advance if the quota is too small, and afterwards
// prints a compaction command that works.
func TestGrowthIsReported(t *testing.T) {
	t.Parallel()
	a := newMember(t, "a")
	args := []string{
		"--endpoints", a, "--clients", "4", "--keys", "20", "--warm-up", "0", "--mix", "put",
		"--value-size", "16KiB",
	}
	out, err := try(t, append(args, "--total", "200")...)
	_, command, found := strings.Cut(out, "\n  kvorum compact ")
	var revision int64
	if _, scanErr := fmt.Sscan(command, &revision); err != nil || !found || scanErr != nil ||
		!strings.HasSuffix(command, " --endpoints="+a+"\n") ||
		strings.Contains(out, "this workload writes") {
		t.Fatalf("%v, %v: %s", err, scanErr, out)
	}
	conn, err := client.Open(client.Config{Endpoints: []string{a}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Compact(t.Context(), revision); err != nil {
		t.Fatal(err)
	}
	if st, err := conn.Status(t.Context()); err != nil || st.DbSize >= minReportedGrowth {
		t.Errorf("after the compaction: %v, %v", st, err)
	}
	// It does not matter whether any request completes in that time.
	out, _ = try(t, append(args, "--total", "1000000", "--duration", "1ms")...)
	if !strings.Contains(out, "complete in time, this workload writes about 15.4 GiB, ") {
		t.Errorf("possibly more than the quota: %s", out)
	}
	_, err = try(t, append(args, "--total", "1000000")...)
	if !errors.As(err, new(*usage.Error)) || !strings.Contains(err.Error(), "about 15.4 GiB, ") {
		t.Errorf("more than the quota: %v", err)
	}
}

// TestFailedFinalWrites checks that watchers are marked as incomplete if the final writes fail, as
// on a full store, so that no missing event is reported.
func TestFailedFinalWrites(t *testing.T) {
	conn, err := client.Open(client.Config{Endpoints: []string{newMember(t, "a")}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conns := []*client.Client{conn}
	store := workload.New(workload.Config{
		Keys: 2, ValueMin: 16, ValueMax: 16, Prefix: "hammer/1/", Verify: true,
		Mix: map[string]int{workload.Put: 1}, Distribution: workload.Uniform, RangeKeys: 1,
	}, conns, 1)
	defer store.Close()
	if err := store.Fill(t.Context(), func(int) {}); err != nil {
		t.Fatal(err)
	}
	store.Observe(t.Context(), conns, conns)
	refused, cancel := context.WithCancel(t.Context())
	cancel()
	if err := store.Finish(refused); err == nil {
		t.Error("a write with a canceled context succeeded")
	}
	history := store.History()
	if history.Watches[0].Broken == nil {
		t.Error("the watcher is marked as complete")
	}
	for _, o := range slices.Concat(history.Clients...) {
		if o.Outcome == checker.Refused && o.Return < o.Call {
			t.Errorf("an operation was rejected before it was called: %+v", o)
		}
	}
}

// TestAllKeysAreReadBack checks that all keys are read after the load, even from a store that
// rejects writes, and that an unreachable member is reported.
func TestAllKeysAreReadBack(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	const keys = 1500
	for name, c := range map[string]struct {
		full, silent bool
		want         string // part of the error of Finish, "" for none
	}{
		"healthy store":             {},
		"store that rejects writes": {full: true, want: "failed to write the final keys"},
		"unreachable member": {silent: true,
			want: "2 of 2 after the load: no member reachable"},
	} {
		at := newMember(t, "a")
		conns := []*client.Client{open(t, at)}
		members := conns[:1:1]
		if c.silent {
			members = append(members, open(t, silent(t)))
		}
		store := workload.New(workload.Config{
			Keys: keys, ValueMin: 16, ValueMax: 16, Prefix: "hammer/1/", Verify: true,
			Mix: map[string]int{workload.Put: 1}, Distribution: workload.Uniform, RangeKeys: 1,
			Timeout: time.Minute,
		}, conns, 1)
		defer store.Close()
		if err := store.Fill(t.Context(), func(int) {}); err != nil {
			t.Fatal(err)
		}
		store.Observe(t.Context(), conns, members)
		if c.full {
			if _, err := conns[0].Alarm(t.Context(), &pb.AlarmRequest{
				Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE,
			}); err != nil {
				t.Fatal(err)
			}
		}
		err := store.Finish(t.Context())
		if c.want == "" && err != nil || c.want != "" && !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
		shown := map[uint32]bool{}
		for _, o := range slices.Concat(store.History().Clients...) {
			for _, v := range o.Seen {
				shown[v.Key] = true
			}
		}
		if len(shown) != keys {
			t.Errorf("%s: %d keys were read back", name, len(shown))
		}
	}
}

// TestWatchersShareFewKeys checks that no watcher gets an empty range, which members reject.
func TestWatchersShareFewKeys(t *testing.T) {
	at := newMember(t, "a")
	out, err := try(t, "--endpoints", strings.Join([]string{at, at, at}, ","), "--keys", "2",
		"--total", "10", "--clients", "2", "--warm-up", "0", "--verify", "--mix", "put",
		"--range-keys", "1")
	if err != nil || strings.Contains(out, "ended early") {
		t.Errorf("%v: %s", err, out)
	}
}

// silent returns the address of a listener that closes every connection.
func silent(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_ = conn.Close()
		}
	}()
	return l.Addr().String()
}

func open(t *testing.T, endpoints ...string) *client.Client {
	t.Helper()
	conn, err := client.Open(client.Config{Endpoints: endpoints})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// TestLinesOfCSVNameTheirSystem checks the system column of a comparison.
func TestLinesOfCSVNameTheirSystem(t *testing.T) {
	var out bytes.Buffer
	res := &Result{Runs: []*Run{{System: "B", Result: &hammer.Result{}}}}
	if err := res.print(&out, "csv"); err != nil {
		t.Fatal(err)
	}
	rows, err := csv.NewReader(&out).ReadAll()
	if err != nil || len(rows) != 2 || rows[0][len(rows[0])-1] != "system" ||
		rows[1][len(rows[1])-1] != "B" {
		t.Errorf("%q, %v", rows, err)
	}
}

// TestClosedPipe checks that a closed pipe, as after "| head", does not kill the process, so that
// it still cleans up and exits with the right status.
func TestClosedPipe(t *testing.T) {
	gone, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	_ = gone.Close()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), goneVariable+"=yes")
	cmd.Stdout = out
	if _ = cmd.Run(); cmd.ProcessState.ExitCode() != ExitViolation {
		t.Errorf("got %v, want exit status %d", cmd.ProcessState, ExitViolation)
	}
}

// TestCompare measures two clusters alternately.
func TestCompare(t *testing.T) {
	a, b := newMember(t, "a"), newMember(t, "b")
	f := &CompareFlags{}
	var out bytes.Buffer
	cmd := &cobra.Command{Use: "compare"}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return f.Run(cmd.Context(), "version", args, &out, &out)
	}
	f.Add(cmd)
	cmd.SetArgs([]string{
		a, b, "--total", "40", "--keys", "10", "--clients", "2", "--warm-up", "0", "--runs", "2",
		"-o", "json",
	})
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	var res Result
	if err := json.Unmarshal(out.Bytes(), &res); err != nil {
		t.Fatal(err)
	}
	order := ""
	for _, run := range res.Runs {
		order += run.System
	}
	if order != "ABBA" || res.Comparison == nil || len(res.Comparison.Ratios) < 3 {
		t.Fatalf("runs %s, comparison %+v", order, res.Comparison)
	}
	for _, r := range res.Comparison.Ratios {
		if r.A <= 0 || r.B <= 0 || r.Least > r.Median || r.Median > r.Most {
			t.Errorf("%+v", r)
		}
	}
}

// TestMembersAreListed checks that the output lists the members with their addresses, and those
// that were unreachable.
func TestMembersAreListed(t *testing.T) {
	res := &Result{OK: true, Members: []Member{
		{Name: "m1", Endpoint: "a:1", Leader: true}, {Endpoint: "a:2"},
		{Endpoint: "a:3", Error: "no member reachable at a:3"},
	}}
	var out bytes.Buffer
	if err := res.print(&out, "text"); err != nil {
		t.Fatal(err)
	}
	want := "UNREACHABLE before the load: no member reachable at a:3\n" +
		"m1 at a:1 (leader), at a:2\n"
	if out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

func TestErrorsAreCounted(t *testing.T) {
	run := &Run{Result: &hammer.Result{Errors: []hammer.ErrorCount{
		{Text: "no leader", Count: 12}, {Text: "gone", Unknown: true, Count: 1},
	}}}
	var out bytes.Buffer
	run.print(&out)
	for _, want := range []string{"  12 times: no leader\n", "  1 time (outcome unknown): gone\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("there is no %q: %s", want, out.String())
		}
	}
}

// TestAnUnnamedClusterIsNoted checks the detection of an implicit default endpoint, which may
// belong to an unrelated cluster.
func TestAnUnnamedClusterIsNoted(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("KVORUM_ENDPOINTS", "")
	t.Setenv("ETCDCTL_ENDPOINTS", "")
	f := &Flags{}
	f.Add(&cobra.Command{})
	if !f.isUnnamed() {
		t.Error("isUnnamed is false without any endpoint")
	}
	t.Setenv("ETCDCTL_ENDPOINTS", clientflags.DefaultEndpoint)
	if f.isUnnamed() {
		t.Error("isUnnamed is true although a variable sets the endpoint")
	}
}

func TestOneClusterIsNotCompared(t *testing.T) {
	one := []Member{{Cluster: "1"}, {Error: "silent"}, {Cluster: "1"}}
	if got := sameCluster(one); got != "1" {
		t.Errorf("got %q", got)
	}
	if got := sameCluster(append(one, Member{Cluster: "2"})); got != "" {
		t.Errorf("two clusters: got %q", got)
	}
}

// TestCPUTimeExcludesWarmUp checks that CPU time and requests cover the same period.
func TestCPUTimeExcludesWarmUp(t *testing.T) {
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	member, own := &Process{Name: "m1"}, &Process{Name: "hammer itself"}
	for i, cpu := range []float64{3, 3, 1, 1} { // two seconds of warm-up
		member.Readings = append(member.Readings, Reading{
			At: began.Add(time.Duration(i-1) * time.Second), Length: time.Second, CPU: cpu,
		})
	}
	run := &Run{
		Result: &hammer.Result{
			Started: began, Elapsed: 2 * time.Second, All: hammer.Figures{Throughput: 1000},
		},
		Processes: []*Process{member, own},
	}
	for rate, want := range map[float64]float64{1000: 1000, 0.5: 2e6, 0: 0} {
		run.All.Throughput = rate
		if got := memberCPU(run); got != want {
			t.Errorf("%g ms per 1000 requests at %g/s, want %g", got, rate, want)
		}
	}
	var out bytes.Buffer
	if run.printUsage(&out); !strings.Contains(out.String(), "\nm1       1.00 ") {
		t.Errorf("printed: %s", out.String())
	}
	run.Elapsed = time.Second / 2
	if got := memberCPU(run); got != 0 {
		t.Errorf("%g ms in a run that was too short to measure", got)
	}
}

func TestInvalidFlags(t *testing.T) {
	own := newMember(t, "a") // flags that are wrongly accepted must not send load anywhere else
	for args, want := range map[string]string{
		"--clients x":               "expected a positive number of clients",
		"--clients 1,0":             "expected a positive number of clients",
		"--clients 1,000":           "without thousands separators",
		"--rate 5,000":              "without thousands separators",
		"--runs 0":                  "expected 1 to 100",
		"--runs 51 --clients 1,2":   "expected 1 to 50",
		"--rate -1":                 "expected a number of requests per second",
		"--value-size 10-5":         "the smaller size first",
		"--value-size 1XB":          "expected a size in bytes",
		"--value-size 100MiB":       "invalid value size",
		"--verify --value-size 8":   "too small for --verify",
		"--verify --total 20000001": "at most 20000000",
		"--verify --range-keys 10000 --total 100000": "at most 39920 requests",
		"--mix puts":            "unknown request type \"puts\"",
		"--mix put=0":           "all weights are 0",
		"--distribution normal": "expected one of uniform, zipf, sequential",
		"--keys 1":              "expected 2 to",
		"--think 1s --rate 5":   "cannot be combined with a rate",
		"--rest --mix put,txn":  "remove txn from --mix",
		"--connections -1":      "--connections",
		"--clients 1,2,3,4,5,6,7,8,9,10,11 --rate 1,2,3,4,5,6,7,8,9,10": "limited to 100 runs",
		"--report /no/such/directory/report.html":                       "--report",

		"--faults=kill,network": "a whole group (process); or any",
		"--dir other":           "--dir requires --faults",
		"--fault-every 5s":      "--fault-every requires --faults",
		"--timeout 0s":          "must be a positive duration",
	} {
		if out, err := try(t, append(strings.Fields(args),
			"--endpoints", own)...); !errors.As(err, new(*usage.Error)) ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q: %s", args, err, want, out)
		}
	}
	if _, err := try(t, "-o", "xml"); err == nil {
		t.Error("-o xml was accepted")
	}
}

// TestOptionalFlagValues checks that a flag with an optional value accepts it as a separate
// argument, and that the reproduction command contains it once.
func TestOptionalFlagValues(t *testing.T) {
	for line, want := range map[string]string{
		"--faults kill":       "--faults=kill",
		"--faults kill,pause": "--faults=kill,pause",
		"--faults":            "--faults=any",
		"--faults=stop kill":  "--faults=stop, left kill",
		"--faults fire":       "--faults=fire",
		"--faults h:1":        "--faults=any, left h:1",
		"./etcd":              ", left ./etcd",
	} {
		f := &Flags{}
		cmd := &cobra.Command{Use: "hammer"}
		f.Add(cmd)
		if err := cmd.ParseFlags(strings.Fields(line)); err != nil {
			t.Fatal(err)
		}
		left := f.Arguments(cmd.Flags().Args())
		got := strings.TrimPrefix(strings.TrimSuffix(f.reproCommand(7), " --seed=7"), "hammer")
		if len(left) > 0 {
			got += ", left " + strings.Join(left, " ")
		}
		if got = strings.TrimSpace(got); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

// TestLogsAreKept checks that logs are kept after every error except an interrupt or a usage error.
func TestLogsAreKept(t *testing.T) {
	running := t.Context()
	interrupted, cancel := context.WithCancel(running)
	cancel()
	failed := errors.New("failed")
	for i, c := range []struct {
		ctx  context.Context
		res  *Result
		err  error
		want bool
	}{
		{running, &Result{OK: true}, nil, false}, {running, nil, failed, true},
		{running, &Result{OK: true}, failed, true}, {running, nil, usage.Errorf("no"), false},
		{interrupted, nil, failed, false}, {interrupted, &Result{OK: true}, failed, false},
		{interrupted, &Result{}, failed, true},
		{interrupted, &Result{OK: true, Runs: []*Run{{recoveryErr: failed}}}, failed, true},
	} {
		if got := c.res.shouldKeepLogs(c.ctx, c.err); got != c.want {
			t.Errorf("case %d: got %v", i, got)
		}
	}
}

// TestInterruptedRunsAreVerified checks that an interrupted run is verified, is marked as
// interrupted, and returns an error.
func TestInterruptedRunsAreVerified(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	f := &Flags{}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out bytes.Buffer
	cmd := &cobra.Command{Use: "hammer", SilenceErrors: true, SilenceUsage: true}
	f.Add(cmd)
	if err := cmd.ParseFlags([]string{
		"--endpoints", newMember(t, "a"), "--duration", "1h", "--keys", "10", "--clients", "2",
		"--warm-up", "0", "--verify", "--timeout", "1m",
	}); err != nil {
		t.Fatal(err)
	}
	f.load.Tell = func(i hammer.Interval) {
		if i.Done > 0 {
			cancel()
		}
	}
	err := f.Run(ctx, "version", &out, &out)
	if !errors.Is(err, errInterrupted) || !strings.Contains(out.String(), "INTERRUPTED") ||
		!strings.Contains(out.String(), "All consistency checks passed") {
		t.Errorf("%v: %s", err, out.String())
	}
}

func TestReproCommandHasNoSecrets(t *testing.T) {
	f := &Flags{}
	cmd := &cobra.Command{Use: "hammer"}
	f.Add(cmd)
	if err := cmd.ParseFlags([]string{
		"--user", "u", "--password", "p", "--report", "my report.html", "--verify",
	}); err != nil {
		t.Fatal(err)
	}
	want := "hammer --report='my report.html' --verify=true --seed=7"
	if got := f.reproCommand(7); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestUndecidedKeysAreReported checks that abandoned searches do not count as checked.
func TestUndecidedKeysAreReported(t *testing.T) {
	var out bytes.Buffer
	printVerdict(&out, &checker.Verdict{Sampled: 12, Undecided: 2})
	if text := out.String(); !strings.Contains(text, "checked 10 keys") ||
		!strings.Contains(text, "gave up on 2 keys") {
		t.Error(text)
	}
}

// TestHistoryLimitIsReported checks that a run that ends early at the history limit gets a note.
func TestHistoryLimitIsReported(t *testing.T) {
	for _, c := range []struct {
		done    int64
		elapsed time.Duration
		notes   int
	}{
		{maxVerified, 10 * time.Minute, 1}, {maxVerified, time.Hour, 0}, {1000, time.Minute, 0},
	} {
		r := &Run{Verdict: &checker.Verdict{}, Result: &hammer.Result{
			Elapsed: c.elapsed, All: hammer.Figures{Done: c.done},
		}}
		r.noteHistoryLimit(step{
			load: hammer.Load{Duration: time.Hour},
			work: workload.Config{Mix: map[string]int{workload.Put: 1}},
		})
		if len(r.Verdict.Notes) != c.notes {
			t.Errorf("%+v: %q", c, r.Verdict.Notes)
		}
	}
}

func TestRunWithoutSuccessFailsWithItsLastError(t *testing.T) {
	t.Parallel()
	member := newMemberOf(t, kvorum.Config{MaxRequestBytes: 100_000})
	_, err := try(t, "--endpoints", member, "--mix", "put", "--total", "2", "--clients", "1",
		"--warm-up", "0", "--value-size", "200kB")
	if status.Code(err) != codes.InvalidArgument {
		t.Errorf("got %v", err)
	}
}
