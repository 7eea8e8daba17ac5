package host_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hosttest"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// logWatcher reports the first log record that contains a text.
type logWatcher struct {
	text  string
	found chan string
}

func watchLog(text string) (*slog.Logger, <-chan string) {
	w := logWatcher{text, make(chan string, 1)}
	return slog.New(slog.NewTextHandler(w, nil)), w.found
}

func (w logWatcher) Write(b []byte) (int, error) {
	if strings.Contains(string(b), w.text) {
		select {
		case w.found <- string(b):
		default:
		}
	}
	return len(b), nil
}

func awaitRecord(t *testing.T, found <-chan string) string {
	t.Helper()
	select {
	case record := <-found:
		return record
	case <-within(t).Done():
		t.Fatal("the expected message was not logged")
		return ""
	}
}

func openMember(t *testing.T, cfg host.Config) *host.Member {
	t.Helper()
	if cfg.State == nil {
		cfg.State = host.InMemory(&counter{})
	}
	m, err := host.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return m
}

func TestMemberKeepsItsDirectoryAfterChdir(t *testing.T) {
	t.Chdir(t.TempDir())
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := openMember(t, host.Config{
		ID: "a", Address: l.Addr().String(), Listener: l, Bootstrap: true,
		TickInterval: 10 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
		Limits: replica.Limits{SegmentBytes: 64 << 10},
	})
	t.Chdir(t.TempDir())
	for range 8 {
		if _, err := m.Propose(within(t), []byte(strings.Repeat("0", 40<<10))); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
}

func TestOpenRejectsSettingsThatWouldFailLater(t *testing.T) {
	for want, cfg := range map[string]host.Config{
		"TickInterval":   {TickInterval: -1},
		"HeartbeatTicks": {HeartbeatTicks: 10},
		"CommandBytes":   {Limits: replica.Limits{CommandBytes: 1 << 30}},
		"SegmentBytes":   {Limits: replica.Limits{SegmentBytes: 1001}},
	} {
		cfg.State = host.InMemory(&counter{})
		m, err := host.Open(hosttest.NewNetwork().Config("a", cfg))
		if err == nil {
			_ = m.Close()
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestIgnoredSettingsAreLogged(t *testing.T) {
	for setting, cfg := range map[string]host.Config{
		"Learner":           {Learner: true},
		"Records":           {Records: true},
		`"RestoreTestState`: {RestoreTestInterval: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			var found <-chan string
			cfg.Logger, found = watchLog("setting=" + setting)
			openMember(t, hosttest.NewNetwork().Config("a", cfg))
			awaitRecord(t, found)
		})
	}
}

func otherGroupMembers(t *testing.T, m *host.Member) float64 {
	families, err := m.Metrics().(prometheus.Gatherer).Gather()
	for _, f := range families {
		if f.GetName() == "kvorum_host_other_group_members" {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	t.Fatal("the metric is missing:", err)
	return 0
}

// TestSeparateGroupsAreReported gives one list to two members that have each run alone.
func TestSeparateGroupsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		b := g.start("b", host.Config{Bootstrap: true})
		_ = g.start("a", host.Config{Bootstrap: true}).Close()
		logger, found := watchLog("members of another group")
		a := openMember(t, g.network.Config("a", host.Config{
			BootstrapExpect: 2, Join: []string{hosttest.Address("a"), hosttest.Address("b")},
			Logger: logger,
		}))
		awaitRecord(t, found)
		if n := otherGroupMembers(t, a); n != 1 {
			t.Errorf("%v members of other groups, want 1", n)
		}
		_ = b.Close()
		wait.For(t.Context(), 2*time.Minute)
		if n := otherGroupMembers(t, a); n != 0 {
			t.Errorf("%v members of other groups after b has stopped", n)
		}
	})
}

// repeater rejects the command "N TEXT" with N times that text.
type repeater struct {
	counter
	applied int
}

func (r *repeater) Apply(command []byte) ([]byte, error) {
	r.applied++
	count, text, _ := strings.Cut(string(command), " ")
	var n int
	_, _ = fmt.Sscan(count, &n)
	return nil, status.Error(codes.OutOfRange, strings.Repeat(text, n))
}

func TestLongRejectionIsADefiniteResult(t *testing.T) {
	for _, test := range []struct {
		text  string
		count int
		limit uint32 // of the client
		whole bool
	}{
		{text: "x", count: 1 << 20, whole: true},
		{text: "x", count: 17 << 20},
		{text: "\xff", count: 2 << 20}, // nine bytes each on the wire
		{text: "x", count: 7 << 10, limit: 8 << 10, whole: true},
		{text: "ä", count: 2 << 10, limit: 8 << 10},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, state := newGroup(t), new(repeater)
			g.state = func(string) host.State { return host.InMemory(state) }
			m := g.start("a", host.Config{Bootstrap: true})
			options := []grpc.DialOption{grpc.WithContextDialer(g.network.Dial("client"))}
			if test.limit != 0 {
				options = append(options, grpc.WithMaxHeaderListSize(test.limit))
			}
			c, err := hostclient.Dial(hosttest.Address("a"), options...)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			// All connections of this network have the same addresses, and one of them now closes.
			other, err := hostclient.Dial(hosttest.Address("a"), options...)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = c.Propose(within(t), []byte("1 x"))
			_, _ = other.Propose(within(t), []byte("1 x"))
			other.Close()
			synctest.Wait()
			command := fmt.Appendf(nil, "%d %s", test.count, test.text)
			size := test.count * len(test.text)
			_, err = c.Propose(within(t), command)
			s := status.Convert(err)
			if errors.Is(err, hostclient.ErrUnknown) || s.Code() != codes.OutOfRange ||
				(len(s.Message()) == size) != test.whole {
				t.Errorf("%+v: %d bytes: %.100v", test, len(s.Message()), err)
			}
			// Members of earlier releases store the whole text, so this one must too.
			_, err = m.Propose(host.WithIdempotencyKey(within(t), "k"), command)
			if len(err.Error()) != size {
				t.Errorf("%+v: the stored text has %d bytes", test, len(err.Error()))
			}
		})
	}
}

func TestTransferLeadershipWithoutATarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		ready, result := make(chan struct{}), make(chan error, 1)
		var once sync.Once
		a := g.start("a", host.Config{
			Bootstrap: true,
			WhileLeader: func(ctx context.Context, m *host.Member) error {
				once.Do(func() {
					<-ready
					result <- m.TransferLeadership(ctx, "")
				})
				return nil
			},
		})
		b := g.start("b", host.Config{})
		if err := a.Add(within(t), "b", hosttest.Address("b")); err != nil {
			t.Error(err)
		}
		err := b.TransferLeadership(within(t), "")
		if !errors.Is(err, replica.ErrNoSuccessor) ||
			!strings.Contains(err.Error(), "not the leader") {
			t.Errorf("at a follower: %v", err)
		}
		close(ready)
		if err := <-result; err != nil || !b.IsLeader() {
			t.Errorf("in WhileLeader: %v; b leads: %t", err, b.IsLeader())
		}
	})
}

// TestBlockedReadIsLogged runs in real time, because synctest cannot wait for a mutex.
func TestBlockedReadIsLogged(t *testing.T) {
	t.Parallel()
	logger, found := watchLog("callbacks=")
	m := openMember(t, hosttest.NewNetwork().Config("a", host.Config{
		Bootstrap: true, Logger: logger, TickInterval: 10 * time.Millisecond,
	}))
	ctx, cancel := context.WithCancel(within(t))
	var reader sync.WaitGroup
	defer reader.Wait()
	defer cancel()
	reader.Go(func() {
		_ = m.Read(ctx, func() { _, _ = m.Propose(ctx, []byte("1")) })
	})
	if record := awaitRecord(t, found); !strings.Contains(record, t.Name()) {
		t.Errorf("the callback is not named: %s", record)
	}
}

func TestApplicationHandlerForMetrics(t *testing.T) {
	for pattern, want := range map[string]int{
		"GET /metrics": http.StatusTeapot, "/metrics": http.StatusOK,
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			logger, found := watchLog("Member.Metrics")
			openMember(t, g.network.Config("a", host.Config{
				Logger: logger,
				HTTPHandlers: func(_ *host.Member, mux *http.ServeMux) {
					mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
						w.WriteHeader(http.StatusTeapot)
						_, _ = io.WriteString(w, "own")
					})
				},
			}))
			awaitRecord(t, found)
			resp, err := g.request("GET", "/metrics", http.Header{})
			if err != nil || resp.StatusCode != want {
				t.Errorf("%s: %v, %v, want status %d", pattern, resp, err, want)
			}
		})
	}
}

func TestJoinSkipsAnotherProgramAndTheClientsPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		open := func(program, name string, cfg host.Config) *host.Member {
			cfg.State = g.state(name)
			m, err := host.OpenAs(program, g.network.Config(name, cfg))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = m.Close() })
			return m
		}
		a := open("warehouse", "a", host.Config{
			Bootstrap: true, ClientListener: g.network.Listen("public"), Logger: g.logger("a"),
		})
		for name, c := range map[string]struct{ program, join, want string }{
			"b": {"seats", "a:1", "another program, warehouse"},
			"c": {"warehouse", "public:1", "only the application's clients"},
		} {
			log, found := watchLog(c.want)
			m := open(c.program, name, host.Config{Join: []string{c.join}, Logger: log})
			time.Sleep(5 * time.Second)
			if len(found) == 0 || wait.IsClosed(m.Started()) {
				t.Errorf("%s has joined, or has not logged %q", name, c.want)
			}
		}
		if err := a.Add(within(t), "b", "b:1"); err != nil {
			t.Errorf("a renamed program: %v", err)
		}
		for name, program := range map[string]string{"d": "warehouse", "e": "reports", "f": ""} {
			cfg := host.Config{Join: []string{"a:1"}, Learner: name == "e", Logger: g.logger(name)}
			if err := open(program, name, cfg).WaitReady(within(t)); err != nil {
				t.Errorf("program %q: %v", program, err)
			}
		}
	})
}

func TestFlagThatIsTakenForAValueIsRejected(t *testing.T) {
	for _, line := range []string{
		"--raft_id --address a:1", "--raft_id a --raft_data_dir --raft_bootstrap",
	} {
		g := newGroup(t)
		cfg := g.network.Config("a", host.Config{State: g.state("a")})
		fs := flag.NewFlagSet("", flag.PanicOnError)
		cfg.AddFlags(fs)
		_ = fs.Parse(strings.Fields(line))
		m, err := host.Open(cfg)
		if err == nil {
			_ = m.Close()
		}
		if !strings.Contains(fmt.Sprint(err), "missing value") {
			t.Errorf("%s: %v", line, err)
		}
	}
}
