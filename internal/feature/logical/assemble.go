package logical

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"
)

// env is what all parts of a machine share. It refers to none of them.
type env struct {
	ctx    context.Context // that of tasks
	cfg    *Config
	name   string // of the machine
	log    *slog.Logger
	files  files
	tasks  *tasks
	roster *roster
}

// assemble creates the parts of a machine, and gives each what it uses of the others.
func assemble(cfg Config) *Machine {
	root := &cfg.Root
	ctx, cancel := context.WithCancel(context.Background())
	m := &Machine{wake: make(chan struct{}, 1), env: env{
		ctx: ctx, cfg: &cfg, name: root.Name, log: root.Logger,
		files: filesIn(root.FS, root.DataDir),
		tasks: &tasks{ctx: ctx, cancel: cancel}, roster: &roster{name: root.Name},
	}}
	m.resources = newResources(root, m.roster)
	m.runners = &runnerSet{tasks: m.tasks, newRunner: m.newRunner}
	m.catalog = &catalog{env: m.env, received: m.runners.notify}
	m.renamer = &renamer{env: m.env, catalog: m.catalog}
	m.gate = &gate{
		env: m.env, catalog: m.catalog, runners: m.runners, opened: time.Now(),
		ready: make(chan struct{}),
	}
	m.forwarder = &forwarder{env: m.env, gate: m.gate, port: m.resources.port}
	m.router = &router{env: m.env, catalog: m.catalog, gate: m.gate, forwarder: m.forwarder}
	m.catalog.published = m.router.routed.closeMisrouted

	members := &hosted{env: m.env, catalog: m.catalog, runners: m.runners}
	m.reports = map[string]func([]byte) (any, error){
		statusReport:      reporter(members.serveStatus),
		joinReport:        reporter(members.serveJoin),
		historyReport:     reporter(members.serveHistory),
		maintenanceReport: reporter(members.serveMaintenance),
	}
	m.hosted = members
	m.Removals = &RemovalGuard{m.catalog.view, m.catalog.observe, m.roster.atSettingsLevel}
	m.Monitor = &Monitor{env: m.env, catalog: m.catalog, archiveOf: m.resources.archiveOf}
	return m
}

// reporter returns the handler of a report whose query is JSON.
func reporter[Q any](serve func(Q) any) func([]byte) (any, error) {
	return func(data []byte) (any, error) {
		var query Q
		if err := json.Unmarshal(data, &query); err != nil {
			return nil, err
		}
		return serve(query), nil
	}
}

func (m *Machine) newRunner(e *Entry) *runner {
	env := m.env
	env.log = m.log.With("cluster", e.Name)
	return &runner{
		env: env, catalog: m.catalog, resources: m.resources, set: m.runners,
		divert: m.router.divertFrom(e.ID), scrubber: scrubber{env: env},
		wake: make(chan struct{}, 1), done: make(chan struct{}), changed: make(chan struct{}, 1),
	}
}

func (m *Machine) newJanitor() *janitor {
	return &janitor{env: m.env, catalog: m.catalog, faults: make(faultTimers)}
}

// NewReadiness returns the check for the machine's readiness probe.
func (m *Machine) NewReadiness() *Readiness {
	return &Readiness{env: m.env, catalog: m.catalog, runners: m.runners, ready: m.gate.ready}
}

// Service returns the gRPC services for the root's client port. It requires Attach.
func (m *Machine) Service() Service {
	return &service{
		env: m.env, root: m.roster.root(), catalog: m.catalog, resources: m.resources,
		monitor: m.Monitor,
	}
}

// tasks tracks the goroutines of a machine. Its methods are safe for concurrent use.
type tasks struct {
	ctx     context.Context // canceled by stop
	cancel  context.CancelFunc
	mu      sync.Mutex // orders the calls of running.Go before stop
	running sync.WaitGroup
}

// spawn runs f in a goroutine that running counts. It reports false after stop.
func (t *tasks) spawn(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.running.Go(f)
	return true
}

func (t *tasks) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel()
}
