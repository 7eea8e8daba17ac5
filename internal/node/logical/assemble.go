package logical

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// assemble creates the parts of a machine, and gives each what it uses of the others.
func assemble(cfg Config) *Machine {
	root, name, log := &cfg.Root, cfg.Root.Name, cfg.Root.Logger
	disk := files{root.FS, root.FS.PathJoin(root.DataDir, datadir.ClustersDir)}
	ctx, cancel := context.WithCancel(context.Background())
	m := &Machine{
		cfg: cfg, name: name, log: log, files: disk, wake: make(chan struct{}, 1),
		tasks: &tasks{ctx: ctx, cancel: cancel}, roster: &roster{name: name},
	}
	m.resources = newResources(root, m.roster)
	m.runners = &runnerSet{tasks: m.tasks, newRunner: m.newRunner}
	m.catalog = &catalog{files: disk, log: log, roster: m.roster, received: m.runners.notify}
	m.keeper = &keeper{ctx: ctx, log: log, catalog: m.catalog, roster: m.roster}
	m.renamer = &renamer{name: name, files: disk, catalog: m.catalog, roster: m.roster}

	m.access = &accessPolicy{
		roster: m.roster, tls: cfg.TLS, clientCerts: cfg.ClientCerts, forbidOpen: cfg.ForbidOpen,
	}
	m.ports = &clientPorts{
		ctx: ctx, name: name, roster: m.roster, clientURLs: root.AdvertiseClientURLs,
		listen: cfg.Listen,
	}
	m.gate = &gate{
		ctx: ctx, name: name, log: log, files: disk, view: m.catalog.view,
		instance: m.runners.instance, contested: m.catalog.isContested,
		opened: time.Now(), ready: make(chan struct{}), leftBehind: cfg.LeftBehind,
	}
	m.forwarder = &forwarder{
		name: name, log: log, tasks: m.tasks, roster: m.roster, dialer: root.PeerDialer,
		peerTLS: root.PeerTLS, port: m.resources.port, serving: m.gate.serving,
		view: m.catalog.view, firstRevisions: m.gate.firstRevisions,
	}
	m.router = &router{
		log: log, tasks: m.tasks, catalog: m.catalog, roster: m.roster, gate: m.gate,
		controller: root.Controller, forward: m.forwarder.forward,
	}
	m.catalog.published = m.router.routed.closeMisrouted

	status := &reporter{
		ctx: ctx, cfg: &cfg, name: name, files: disk, catalog: m.catalog, roster: m.roster,
		runners: m.runners, spaceOf: m.resources.spaceOf, testPort: m.ports.testPort,
	}
	members := &hosted{
		ctx: ctx, name: name, files: disk, view: m.catalog.view, roster: m.roster,
		runners: m.runners, serving: m.gate.serving, contested: m.catalog.isContested,
	}
	m.reports = map[string]func([]byte) (any, error){
		statusReport:      status.serveStatus,
		joinReport:        members.serveJoin,
		historyReport:     members.serveHistory,
		maintenanceReport: members.serveMaintenance,
	}
	m.Hosted = members
	m.Removals = &RemovalGuard{view: m.catalog.view, roster: m.roster, keeper: m.keeper}
	m.Monitor = &Monitor{
		name: name, view: m.catalog.view, roster: m.roster, keeper: m.keeper,
		archiveOf: m.resources.archiveOf,
	}
	return m
}

func (m *Machine) newRunner(e *Entry) *runner {
	log := m.log.With("cluster", e.Name)
	return &runner{
		ctx: m.tasks.ctx, name: m.name, log: log, files: m.files,
		roster: m.roster, resources: m.resources, ports: m.ports,
		openMember: m.cfg.Open, divert: m.router.divertFrom(e.ID),
		confirmEntry: m.catalog.confirmEntry, forbidsOpen: m.access.forbidsOpen,
		requestCopy: m.keeper.requestCopy, finish: m.runners.finish,
		wake: make(chan struct{}, 1), done: make(chan struct{}), changed: make(chan struct{}, 1),
		scrubber: scrubber{files: m.files, log: log, interval: m.cfg.Root.Tuning.CorruptCheckTime},
	}
}

func (m *Machine) newJanitor() *janitor {
	return &janitor{
		ctx: m.tasks.ctx, log: m.log, catalog: m.catalog, roster: m.roster, keeper: m.keeper,
		causes: &causeTracker{roster: m.roster, rebuildAfter: m.cfg.RebuildAfter},
	}
}

// NewReadiness returns the check for the machine's readiness probe.
func (m *Machine) NewReadiness() *Readiness {
	return &Readiness{
		name: m.name, files: m.files, view: m.catalog.view, roster: m.roster, keeper: m.keeper,
		runners: m.runners, ready: m.gate.ready,
	}
}

// Service returns the gRPC services for the root's client port. It requires Attach.
func (m *Machine) Service() Service {
	return &service{
		name: m.name, root: m.roster.root(), files: m.files, catalog: m.catalog, roster: m.roster,
		access: m.access, resources: m.resources, monitor: m.Monitor,
	}
}
