package elector

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// fakeBackend is an in-memory Backend that uses the test's clock.
type fakeBackend struct {
	mu    sync.Mutex
	token int64
	now   *fakeLeadership // the current leadership
	// cut is the candidate that cannot reach the backend. Others can be elected when its leadership
	// expires.
	cut string
	// free is closed and replaced when the leadership changes.
	free chan struct{}
}

var errCut = errors.New("partitioned")

func newFakeBackend() *fakeBackend { return &fakeBackend{free: make(chan struct{})} }

type fakeLeadership struct {
	backend *fakeBackend
	leader  Leader
	until   time.Time
	ahead   time.Duration // how far the holder's clock is ahead
	lost    chan struct{}
	// resigned stops runRenewals.
	resigned chan struct{}
}

const (
	ttl    = 8 * time.Second
	notice = ttl / 4
)

func (p *fakeBackend) Campaign(ctx context.Context, c Candidate) (Leadership, error) {
	for {
		p.mu.Lock()
		if p.cut == c.ID {
			p.mu.Unlock()
			return nil, errCut
		}
		if p.now == nil || !time.Now().Before(p.now.until) {
			p.token++
			o := &fakeLeadership{
				backend: p, leader: Leader{Name: c.ID, Token: p.token}, until: time.Now().Add(ttl),
				lost: make(chan struct{}), resigned: make(chan struct{}),
			}
			go o.runRenewals()
			p.now = o
			p.wakeLocked()
			p.mu.Unlock()
			return o, nil
		}
		free, left := p.free, time.Until(p.now.until)
		p.mu.Unlock()
		select {
		case <-free:
		case <-time.After(left):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (p *fakeBackend) wakeLocked() {
	close(p.free)
	p.free = make(chan struct{})
}

func (p *fakeBackend) Observe(ctx context.Context, notify func(Leader, time.Time)) error {
	for {
		p.mu.Lock()
		var l Leader
		if p.now != nil {
			l = p.now.leader
		}
		free := p.free
		p.mu.Unlock()
		notify(l, time.Now().Add(ttl))
		select {
		case <-free:
		case <-time.After(ttl / 4):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (o *fakeLeadership) Leader() Leader { return o.leader }

// runRenewals renews the leadership every second, and signals its loss.
func (o *fakeLeadership) runRenewals() {
	for {
		select {
		case <-time.After(time.Second):
		case <-o.resigned:
			return
		}
		o.backend.mu.Lock()
		if o.backend.now == o && o.backend.cut != o.leader.Name {
			o.until = time.Now().Add(ttl)
		}
		left := time.Until(o.until) - o.ahead
		o.backend.mu.Unlock()
		if left <= notice {
			close(o.lost)
			return
		}
	}
}

func (o *fakeLeadership) Until() time.Time {
	o.backend.mu.Lock()
	defer o.backend.mu.Unlock()
	return o.until.Add(-o.ahead)
}

func (o *fakeLeadership) Lost() <-chan struct{} { return o.lost }
func (o *fakeLeadership) Err() error            { return errCut }

func (o *fakeLeadership) Resign() error {
	close(o.resigned)
	o.backend.mu.Lock()
	defer o.backend.mu.Unlock()
	if o.backend.cut == o.leader.Name {
		return errCut
	}
	if o.backend.now == o {
		o.backend.now = nil
		o.backend.wakeLocked()
	}
	return nil
}

// taskLog records which instances ran the task, and checks that they never overlap.
type taskLog struct {
	t  *testing.T
	mu sync.Mutex
	// at is the instance that is running the task. order lists all that have run it.
	at    string
	order []string
}

func (d *taskLog) task(ctx context.Context, term Term) error {
	d.mu.Lock()
	if d.at != "" {
		d.t.Errorf("%s starts its task while %s is still running", term.Name, d.at)
	}
	d.at = term.Name
	d.order = append(d.order, term.Name)
	d.mu.Unlock()
	<-ctx.Done()
	time.Sleep(time.Second) // the task takes time to stop
	d.mu.Lock()
	defer d.mu.Unlock()
	d.at = ""
	return nil
}

func (d *taskLog) worked() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.order)
}

func start(p *fakeBackend, id string, change func(*Config)) (e *Elector, end func() error) {
	cfg := Config{
		Candidate: Candidate{ID: id}, Backend: p, HealthEvery: time.Second,
		Log: slog.New(slog.DiscardHandler),
	}
	change(&cfg)
	e = New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- e.Run(ctx) }()
	return e, func() error { cancel(); return <-done }
}

func TestOnlyTheLeaderReportsItsOwnID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeBackend()
		for _, c := range []struct{ id, want string }{
			{"host", "host"}, {"host", ""}, {"other", "host"},
		} {
			e, end := start(p, c.id, func(*Config) {})
			defer func() { _ = end() }()
			synctest.Wait() // the first one leads
			if s, _ := e.State(); s.Name != c.want {
				t.Errorf("instance %s reports %+v, want the name %q", c.id, s, c.want)
			}
		}
	})
}

// TestDuplicateIDWarning checks that only a waiting instance with the leader's ID logs the warning.
func TestDuplicateIDWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logs [3]strings.Builder
		p, ends := newFakeBackend(), []func() error{}
		for i, id := range []string{"host", "host", "other"} {
			_, end := start(p, id, func(cfg *Config) {
				cfg.Log = slog.New(slog.NewTextHandler(&logs[i], nil))
			})
			ends = append(ends, end)
			synctest.Wait() // the first one leads
		}
		time.Sleep(time.Minute)
		for _, end := range slices.Backward(ends) {
			if err := end(); err != nil {
				t.Error(err)
			}
		}
		for i, want := range []int{0, 1, 0} {
			if got := strings.Count(logs[i].String(), "a unique --id"); got != want {
				t.Errorf("instance %d warns %d times, want %d: %s", i, got, want, logs[i].String())
			}
		}
	})
}

// TestTasksNeverOverlap ends terms in every possible way, and checks that the next leader starts
// its task only after the previous one has stopped.
func TestTasksNeverOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, d := newFakeBackend(), &taskLog{t: t}
		sick := errors.New("sick")
		var ill sync.Map
		health := func(id string) func(*Config) {
			return func(c *Config) {
				c.Task = d.task
				c.Health = func(context.Context) error {
					if _, is := ill.Load(id); is {
						return sick
					}
					return nil
				}
			}
		}
		a, endA := start(p, "a", health("a"))
		synctest.Wait()
		b, endB := start(p, "b", health("b"))
		synctest.Wait()
		for _, e := range []*Elector{a, b} {
			if s, _ := e.State(); s.Name != "a" || s.Token != 1 || s.Leads != (e == a) {
				t.Errorf("state %+v", s)
			}
		}

		ill.Store("a", true) // a resigns and stops campaigning
		time.Sleep(3 * time.Second)
		if s, _ := a.State(); s.Name != "b" || s.Leads {
			t.Errorf("after a failed health check: %+v", s)
		}
		ill.Delete("a")

		p.mu.Lock() // b cannot renew, and stops before a may begin
		p.cut = "b"
		p.mu.Unlock()
		time.Sleep(ttl + 2*time.Second)
		p.mu.Lock()
		p.cut = ""
		p.mu.Unlock()
		if s, _ := a.State(); s.Name != "a" || !s.Leads || s.Token != 3 {
			t.Errorf("after a partition: %+v", s)
		}

		if err := endA(); err != nil { // a resigns
			t.Error(err)
		}
		synctest.Wait()
		if s, _ := b.State(); !s.Leads {
			t.Errorf("after a's shutdown: %+v", s)
		}
		if err := endB(); err != nil {
			t.Error(err)
		}
		if got := d.worked(); !slices.Equal(got, []string{"a", "b", "a", "b"}) {
			t.Errorf("the task ran on %q", got)
		}
	})
}

// TestTermEndsWithItsReason checks that an instance stops reporting itself as the leader while its
// task is still stopping, and logs the reason.
func TestTermEndsWithItsReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, log := newFakeBackend(), &strings.Builder{}
		e, end := start(p, "a", func(cfg *Config) {
			cfg.Log = slog.New(slog.NewTextHandler(log, nil))
			cfg.Task = func(ctx context.Context, _ Term) error {
				<-ctx.Done()
				time.Sleep(time.Second)
				return nil
			}
		})
		synctest.Wait()
		s, changed := e.State()
		if !s.Leads {
			t.Fatalf("state %+v", s)
		}
		p.mu.Lock()
		p.cut = "a"
		p.mu.Unlock()
		<-changed
		synctest.Wait()
		if s, _ := e.State(); s != (State{}) {
			t.Errorf("while the task stops: %+v", s)
		}
		if err := end(); err != nil {
			t.Error(err)
		}
		if !strings.Contains(log.String(), errCut.Error()) { // the log is no longer written to
			t.Errorf("the log lacks the reason: %s", log)
		}
	})
}

// scriptedBackend never elects the candidate, and reports the leaders that the test sends.
type scriptedBackend chan func(notify func(Leader, time.Time))

func (p scriptedBackend) Campaign(ctx context.Context, _ Candidate) (Leadership, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (p scriptedBackend) Observe(ctx context.Context, notify func(Leader, time.Time)) error {
	for {
		select {
		case say := <-p:
			say(notify)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// TestSilentLeaderExpires checks that a leader is cleared exactly when its last observation
// expires.
func TestSilentLeaderExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := make(scriptedBackend), time.Now()
		e := New(Config{
			Candidate: Candidate{ID: "a"}, Backend: p, Log: slog.New(slog.DiscardHandler),
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- e.Run(ctx) }()
		alive := func(notify func(Leader, time.Time)) {
			notify(Leader{Name: "b", Token: 3}, time.Now().Add(ttl))
		}
		_, changed := e.State()
		p <- alive
		<-changed
		_, changed = e.State()
		time.Sleep(ttl - time.Second)
		p <- alive
		<-changed
		if s, _ := e.State(); s != (State{}) || time.Since(began) != 2*ttl-time.Second {
			t.Errorf("after %v: %+v", time.Since(began), s)
		}
		_, changed = e.State()
		p <- func(notify func(Leader, time.Time)) { notify(Leader{Name: "b", Token: 3}, began) }
		synctest.Wait()
		select {
		case <-changed:
			t.Error("an expired observation changed the state")
		default:
		}
		p <- alive
		synctest.Wait()
		if s, _ := e.State(); s.Name != "b" {
			t.Errorf("after a new observation: %+v", s)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// TestHealthFailures checks that the leader resigns after the configured number of consecutive
// failures.
func TestHealthFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bad := errors.New("bad") // one result per second, starting with the campaign
		answers := []error{nil, bad, bad, nil, bad, bad, nil, bad, bad, bad, bad, bad}
		e, end := start(newFakeBackend(), "a", func(cfg *Config) {
			cfg.HealthFailures = 3
			cfg.Health = func(context.Context) (err error) {
				if len(answers) > 0 {
					err, answers = answers[0], answers[1:]
				}
				return err
			}
		})
		time.Sleep(8*time.Second + time.Millisecond)
		if s, _ := e.State(); !s.Leads || s.Token != 1 {
			t.Errorf("after two in a row: %+v", s)
		}
		time.Sleep(time.Second)
		if s, _ := e.State(); s.Leads {
			t.Errorf("after three in a row: %+v", s)
		}
		if err := end(); err != nil {
			t.Error(err)
		}
	})
}

// TestWarningsAreRateLimited checks that a warning with the same reason is logged once a minute.
func TestWarningsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, log := newFakeBackend(), &strings.Builder{}
		p.cut = "a"
		_, end := start(p, "a", func(cfg *Config) {
			cfg.Log = slog.New(slog.NewTextHandler(log, nil))
		})
		time.Sleep(2*repeatAfter + time.Second)
		if err := end(); err != nil {
			t.Fatal(err)
		}
		if n := strings.Count(log.String(), "not the leader"); n != 3 {
			t.Errorf("logged %d times in two minutes:\n%s", n, log)
		}
	})
}

// TestTaskThatReturns checks that Run returns the result of a task that exits on its own.
func TestTaskThatReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := errors.New("failed")
		for _, want := range []error{nil, failed} {
			e := New(Config{
				Candidate: Candidate{ID: "a"}, Backend: newFakeBackend(),
				Log:  slog.New(slog.DiscardHandler),
				Task: func(context.Context, Term) error { return want },
			})
			if err := e.Run(t.Context()); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}

// TestClockAhead checks that a leader whose clock jumps stops its task and campaigns again, even if
// the task notices the expiry first.
func TestClockAhead(t *testing.T) {
	for _, looks := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p, tokens := newFakeBackend(), []int64(nil)
			_, end := start(p, "a", func(c *Config) {
				c.Task = func(ctx context.Context, term Term) error {
					tokens = append(tokens, term.Token)
					for wait.For(ctx, 10*time.Millisecond) {
						if looks && !time.Now().Before(term.Until()) {
							break
						}
					}
					return nil
				}
			})
			synctest.Wait()
			p.mu.Lock()
			p.now.ahead = time.Hour
			p.mu.Unlock()
			time.Sleep(5 * time.Second)
			if err := end(); err != nil || !slices.Equal(tokens, []int64{1, 2}) {
				t.Errorf("ended with %v, after terms %d, want 1 and 2", err, tokens)
			}
		})
	}
}
