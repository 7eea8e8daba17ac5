package backup

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/cli/keycmd"
	"github.com/kvorum/kvorum/internal/feature/autopilot"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/archive"
)

var (
	undoSeeds  = flag.Uint64("undo.seeds", 4, "seeds of TestUndoMatchesModel")
	undoBinary = flag.String("undo.binary", "", "run TestUndoMatchesModel with the commands of "+
		"this kvorum, such as an earlier release")
)

// interruption is what happens to a command at one of its requests.
type interruption int

const (
	uninterrupted interruption = iota
	// signaled cancels the command, which still gets the response.
	signaled
	// requestLost and responseLost end the command without a response.
	requestLost
	responseLost
	// killedBefore and killedAfter also discard what the command prints and saves from then on.
	killedBefore
	killedAfter
	// filled lowers the storage quota to the size of the database.
	filled
	interruptions
)

// undoModel extends pastModel with the command "kvorum undo", which it runs over gRPC.
type undoModel struct {
	*pastModel
	address, planDir string
	hasArchive       bool
	hasWrongTime     bool
	quotaBytes       atomic.Int64
	hasAutopilot     atomic.Bool

	// runMu guards running, and is held during each request.
	runMu   sync.Mutex
	running *commandRun
}

// commandRun is one execution of a command.
type commandRun struct {
	how interruption
	// requestsLeft counts down to the request that is interrupted.
	requestsLeft int
	cancel       context.CancelFunc
	isCutOff     bool
	out          membertest.LogBuffer
	// killed is set if only killedOut and killedPlans survive.
	killed      bool
	killedOut   string
	killedPlans map[string][]byte
}

func openUndoModel(t *testing.T, seed uint64) *undoModel {
	m := &undoModel{planDir: t.TempDir(), hasArchive: seed%4 == 3, pastModel: &pastModel{
		t: t, rng: rand.New(rand.NewPCG(seed, 1)), writes: map[int64]map[string]string{},
	}}
	cfg := membertest.SoleConfig(vfs.NewMem())
	if m.hasArchive {
		to, err := archive.OpenDirectory(t.TempDir(), false)
		membertest.MustSucceed(t)(nil, err)
		cfg.Archive = &archive.Config{Store: to, Interval: time.Millisecond}
	}
	limit := func(a *member.Assembly) error {
		a.Space.Limits = func() space.Limits {
			return space.Limits{QuotaBytes: m.quotaBytes.Load()}
		}
		return nil
	}
	m.member = membertest.OpenReady(t, cfg, limit, attachBackup,
		autopilot.Scoped(m.hasAutopilot.Load, func() bool { return false }))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	membertest.MustSucceed(t)(nil, err)
	server := grpc.NewServer(grpc.UnaryInterceptor(m.intercept))
	etcd.Register(server, etcd.MemberOf(m.member.Server))
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	m.address = listener.Addr().String()
	return m
}

// intercept records the writes of a command, and interrupts it.
func (m *undoModel) intercept(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (resp any, err error) {
	m.runMu.Lock()
	defer m.runMu.Unlock()
	r, how := m.running, uninterrupted
	lost := status.Error(codes.Unavailable, "the connection was lost")
	if r == nil || r.isCutOff {
		return nil, lost
	}
	r.requestsLeft--
	if r.requestsLeft == 0 {
		how = r.how
	}
	if how == filled {
		m.quotaBytes.Store(m.member.State().SizeBytes())
	}
	if how != requestLost && how != killedBefore {
		resp, err = handle(context.WithoutCancel(ctx), req)
		if txn, ok := req.(*pb.TxnRequest); ok && err == nil && !command.IsReadOnly(txn) {
			m.record(txn, resp.(*pb.TxnResponse))
		}
	}
	if how == uninterrupted || how == filled {
		return resp, err
	}
	r.killed = how == killedBefore || how == killedAfter
	if r.killed {
		r.killedOut, r.killedPlans = r.out.String(), m.plans()
	}
	r.cancel()
	r.isCutOff = how != signaled
	if r.isCutOff {
		return nil, lost
	}
	return resp, err
}

// plans returns the content of each saved plan by its path.
func (m *undoModel) plans() map[string][]byte {
	plans := map[string][]byte{}
	paths, _ := filepath.Glob(filepath.Join(m.planDir, "*"))
	for _, path := range paths {
		plans[path], _ = os.ReadFile(path)
	}
	return plans
}

// command runs a command line, and returns its output and its number of requests.
func (m *undoModel) command(args []string, how interruption, at int) (string, int, error) {
	ctx, cancel := context.WithCancel(m.t.Context())
	defer cancel()
	r := &commandRun{how: how, requestsLeft: at, cancel: cancel}
	m.setRunning(r)
	err := executeCommand(ctx, append(slices.Clone(args), "--timeout=1m"), &r.out)
	m.setRunning(nil)
	out := fmt.Sprintln(&r.out, err)
	if r.killed {
		out = r.killedOut
		for path := range m.plans() {
			membertest.MustSucceed(m.t)(nil, os.Remove(path))
		}
		for path, content := range r.killedPlans {
			membertest.MustSucceed(m.t)(nil, os.WriteFile(path, content, 0o600))
		}
	}
	m.t.Logf("%s (interruption %d at request %d)\n%s", strings.Join(args, " "), how, at, out)
	return out, at - r.requestsLeft, err
}

func (m *undoModel) setRunning(r *commandRun) {
	m.runMu.Lock()
	defer m.runMu.Unlock()
	m.running = r
}

func executeCommand(ctx context.Context, args []string, out *membertest.LogBuffer) error {
	if *undoBinary != "" {
		cmd := exec.CommandContext(ctx, *undoBinary, args...)
		cmd.Stdout, cmd.Stderr = out, out
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		return cmd.Run()
	}
	root := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(keycmd.NewUndoCommand(), keycmd.NewSubtreeCommand())
	root.SetArgs(args)
	root.SetIn(new(bytes.Buffer))
	root.SetOut(out)
	root.SetErr(out)
	return root.ExecuteContext(ctx)
}

func (m *undoModel) now() map[string]string { return m.at("/", m.member.Local.Revision()) }

func (m *undoModel) put(key, value string) {
	put := &pb.PutRequest{Key: []byte(key), Value: []byte(value)}
	membertest.MustSucceed(m.t)(m.execute(m.t.Context(), &pb.TxnRequest{
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
	}))
}

// writeMore makes the history of a round. One write may have a wrong time.
func (m *undoModel) writeMore() {
	m.write(2, false)
	m.pause()
	m.write(1, false)
	if m.rng.IntN(4) == 0 {
		m.hasWrongTime = true
		m.member.Local.Clock.SetSkew([]time.Duration{time.Hour, -time.Hour}[m.rng.IntN(2)])
		m.put("/b/1", "at a wrong time")
		m.member.Local.Clock.SetSkew(0)
	}
	m.write(2, false)
}

// drawUndo returns the arguments of an undo without its moment, and the keys that it must leave.
func (m *undoModel) drawUndo(revision int64) (args []string, want map[string]string) {
	args = []string{"undo", "--yes", "--endpoints=" + m.address}
	args = append(args, fmt.Sprint("--max-txn-ops=", []int{1, 2, 3, 128}[m.rng.IntN(4)]))
	names := []string{m.prefix()}
	if *undoBinary == "" { // 0.8.0 has neither of these
		args = append(args, "--plan-dir="+m.planDir)
		others := slices.Concat(slices.Sorted(maps.Keys(m.now())), pastPrefixes)
		for range m.rng.IntN(3) {
			names = append(names, others[m.rng.IntN(len(others))])
		}
	}
	want, then := m.now(), m.at("/", revision)
	for _, name := range names {
		isSelected := func(key, _ string) bool {
			return key == name || (!subtree.NamesKey(name) && strings.HasPrefix(key, name))
		}
		maps.DeleteFunc(want, isSelected)
		for key, value := range then {
			if isSelected(key, value) {
				want[key] = value
			}
		}
	}
	return append(args, names...), want
}

// drawLimits sets quotas, and reports whether an undo that leads to want certainly fits.
func (m *undoModel) drawLimits(want map[string]string) (fits bool) {
	fits = true
	if m.rng.IntN(2) == 0 {
		var costBytes int64 // more than the undo needs
		for n := range 16 {
			if key := fmt.Sprint(pastPrefixes[n%2], n); want[key] != m.now()[key] {
				put := &pb.PutRequest{Key: []byte(key), Value: []byte(want[key])}
				costBytes += command.Cost(put)
			}
		}
		spareBytes := m.rng.Int64N(costBytes*5/4 + 1)
		m.quotaBytes.Store(m.member.State().SizeBytes() + spareBytes)
		fits = spareBytes > costBytes
	}
	m.hasAutopilot.Store(m.rng.IntN(3) == 0)
	if m.rng.IntN(3) == 0 {
		count := 0
		for key := range want {
			if strings.HasPrefix(key, "/a/") {
				count++
			}
		}
		maxKeys := max(count-m.rng.IntN(2), 1)
		membertest.MustSucceed(m.t)(m.member.Keys.QuotaSet(m.t.Context(),
			&keyspb.QuotaSetRequest{Prefix: []byte("/a/"), MaxKeys: int64(maxKeys)}))
		fits = fits && count <= maxKeys
	}
	return fits
}

// liftLimits does what an operator would, and returns whether an alarm was active.
func (m *undoModel) liftLimits() (hadAlarm bool) {
	m.quotaBytes.Store(0)
	m.hasAutopilot.Store(false)
	check, ctx := membertest.MustSucceed(m.t), m.t.Context()
	check(m.member.Keys.QuotaSet(ctx, &keyspb.QuotaSetRequest{Prefix: []byte("/a/"), MaxKeys: 99}))
	for _, a := range m.member.Local.ActiveAlarms() {
		hadAlarm = true
		check(m.member.Maintenance.Alarm(ctx, &pb.AlarmRequest{
			Action: pb.AlarmRequest_DEACTIVATE, Alarm: a.Alarm, MemberID: a.MemberID,
		}))
	}
	return hadAlarm
}

var printedResume = regexp.MustCompile(`(?m)^  kvorum (subtree resume .*)$`)

// checkCommand runs an undo under drawn limits, interrupts it, and finishes it.
func (m *undoModel) checkCommand() {
	t, compacted := m.t, m.member.Keys.CompactRevision()
	pauses := slices.DeleteFunc(slices.Clone(m.pauses), func(p subtree.Moment) bool {
		return !m.hasArchive && p.Revision <= compacted
	})
	to := pauses[m.rng.IntN(len(pauses))]
	args, want := m.drawUndo(to.Revision)
	byTime := append(slices.Clone(args), "--to="+to.Time.Format(time.RFC3339Nano))
	args = append(args, fmt.Sprint("--to=", to.Revision))
	if m.hasArchive {
		m.awaitArchive()
	}
	if m.rng.IntN(2) == 0 {
		// Beside a wrong time, a time may be rejected. It must never select other values.
		out, _, err := m.command(append(byTime, "--dry-run"), uninterrupted, 0)
		if err == nil || !m.hasWrongTime || !strings.Contains(out, "moment is not available") {
			args = byTime
		}
	}
	before, fits := m.now(), m.drawLimits(want)
	_, requests, predicted := m.command(append(args, "--dry-run"), uninterrupted, 0)
	if fits && predicted != nil {
		t.Fatal("the dry run rejects an undo that fits")
	}
	// Most interruptions come after the requests of the dry run, when the keys are written.
	how, at := interruption(m.rng.IntN(int(interruptions))), 1+m.rng.IntN(requests)
	if m.rng.IntN(4) != 0 {
		at = requests + 1 + m.rng.IntN(4)
	}
	out, _, err := m.command(args, how, at)
	hadAlarm := m.liftLimits()
	if predicted != nil && !maps.Equal(m.now(), before) {
		t.Fatal("a rejected undo has written keys")
	}
	if (how == uninterrupted && (err == nil) != (predicted == nil)) || (hadAlarm && how != filled) {
		t.Fatalf("the dry run returned %v, but the undo %v; alarm: %t", predicted, err, hadAlarm)
	}
	if err != nil || how == killedBefore || how == killedAfter {
		m.finish(args, out, before, want)
	}
	m.expect("undo", "/", subtree.Moment{}, want)
	if plans := m.plans(); len(plans) > 0 {
		t.Fatalf("the finished undo has left %q", slices.Collect(maps.Keys(plans)))
	}
}

// finish follows the output of an interrupted command. It adds a colleague's write to want.
func (m *undoModel) finish(args []string, out string, before, want map[string]string) {
	printed := printedResume.FindAllStringSubmatch(out, -1)
	isHalfDone := !maps.Equal(m.now(), before) && !maps.Equal(m.now(), want)
	switch {
	case len(printed) > 0 && len(m.plans()) > 0:
		args = strings.Fields(strings.ReplaceAll(printed[len(printed)-1][1], "'", ""))
	case maps.Equal(m.now(), want):
		return
	case !isHalfDone: // it has not begun, so nothing is promised about a compaction
		_, _, _ = m.command(args, uninterrupted, 0)
		return
	}
	if len(printed) > 0 && m.rng.IntN(2) == 0 { // the printed command is interrupted too
		_, _, _ = m.command(args, interruption(m.rng.IntN(int(filled))), 1+m.rng.IntN(12))
		if len(m.plans()) == 0 {
			return
		}
	}
	if len(printed) > 0 && m.rng.IntN(2) == 0 {
		n := m.rng.IntN(16)
		key := fmt.Sprint(pastPrefixes[n%2], n)
		want[key] = "colleague"
		m.put(key, want[key])
	}
	if revision := m.member.Local.Revision(); revision > m.member.Keys.CompactRevision() {
		membertest.MustSucceed(m.t)(m.member.Keys.Compact(m.t.Context(),
			&pb.CompactionRequest{Revision: revision}))
	}
	out, _, err := m.command(args, uninterrupted, 0)
	if err != nil && !strings.Contains(out, "1 key changed later") {
		m.t.Errorf("the undo cannot be finished: %v", err)
	}
	if err != nil && strings.Contains(out, "the plan still has the values") {
		for path := range m.plans() { // the colleague's write is to stay
			membertest.MustSucceed(m.t)(nil, os.Remove(path))
		}
	}
}

// TestUndoMatchesModel runs "kvorum undo" with quotas, autopilot and wrong clocks, interrupts it at
// any request, and compacts the history. The printed command must still lead to the model's keys.
func TestUndoMatchesModel(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	for seed := range *undoSeeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := openUndoModel(t, seed)
			if m.hasArchive {
				m.awaitArchive()
			}
			for range 10 {
				m.writeMore()
				m.checkCommand()
			}
		})
	}
}
