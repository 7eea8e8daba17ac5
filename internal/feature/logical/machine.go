package logical

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/feature/backup"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// Hosting holds the settings with which a machine hosts logical clusters.
type Hosting struct {
	// Zone is the failure domain of the machine, or "". A cluster's members are spread over zones.
	Zone string
	// A root with authentication rejects requests that would leave a cluster open to any client.
	// ForbidOpenClusters extends that rule to every root, and AllowOpenClusters turns it off.
	ForbidOpenClusters, AllowOpenClusters bool
	// ReserveQuotas admits a member only if the disk holds the quotas of all members.
	ReserveQuotas bool
	// RebuildAfter, unless it is 0, is how long a machine may be down before autopilot rebuilds its
	// copies on other machines.
	RebuildAfter time.Duration
}

// Config configures a Machine.
type Config struct {
	Hosting
	// Root is the configuration of the root's member. Members of logical clusters inherit most of
	// it. Its FS, Name, DataDir and Logger must be set.
	Root member.Config
	// TLS is set if a client URL uses TLS, and ClientCerts if client certificates are verified.
	TLS, ClientCerts bool
	// LeftBehind is set if the root has been recovered without this machine.
	LeftBehind bool

	// Listen opens a client port on the hosts of the root's client URLs. It passes each connection
	// to divert, as portmux.Config.Divert does.
	Listen func(port int, divert portmux.Divert) (io.Closer, error)
	// Open starts a member with its client APIs.
	Open func(context.Context, member.Config, Wiring) (Member, error)
}

// Member is a running member of a logical cluster. Its methods are safe for concurrent use.
type Member interface {
	Server() *member.Server
	// Backup returns nil if the machine has no archive.
	Backup() *backup.Archiver
	// Serve takes a client connection whose TLS handshake is complete.
	Serve(net.Conn)
	// StopClients lets requests in flight complete, and makes all clients reconnect.
	StopClients()
	// Metrics returns the member's metrics in the text format of Prometheus.
	Metrics() (string, error)
	// Done is closed once the member has stopped. Err then returns the reason.
	Done() <-chan struct{}
	Err() error
	Close() error
}

// Machine runs one process's part of all logical clusters. It connects, starts and stops the parts
// that the package documentation lists. Its methods are safe for concurrent use.
type Machine struct {
	// Monitor and Removals are the parts that the root's member uses.
	Monitor  *Monitor
	Removals *RemovalGuard
	hosted   *hosted

	env
	wake      chan struct{} // of runCatalog
	catalog   *catalog
	renamer   *renamer
	resources *resources
	runners   *runnerSet
	gate      *gate
	forwarder *forwarder
	router    *router
	// reports has the handler of each kind of report.
	reports map[string]func(query []byte) (any, error)
}

// Open reads the entries that the machine has on disk, so that Divert works. The caller must call
// Start next, or Close.
func Open(cfg Config) (*Machine, error) {
	m := assemble(cfg)
	if err := m.renamer.load(cfg.Root.DataDir); err != nil {
		m.log.Warn("failed to read or save the machine's former name", "error", err)
	}
	if err := m.catalog.load(); err != nil {
		m.Close()
		return nil, fmt.Errorf("failed to list the logical clusters in %s: %w", m.files.dir, err)
	}
	m.gate.load()
	return m, nil
}

// Start starts the members that have data. peers yield the connections of the peer ports that began
// with PeerMark; the machine closes them.
func (m *Machine) Start(peers []net.Listener) {
	for _, l := range peers {
		m.tasks.spawn(func() { m.forwarder.runPeerPort(l) })
	}
	urls := m.gate.peersToConsult(m.cfg.Root.DataDir)
	if m.cfg.LeftBehind { // the same recovery may have replaced any of its clusters
		m.gate.dismissUnconfirmed(urls, m.forwarder.queryCatalog)
	}
	for _, u := range urls {
		m.tasks.spawn(func() {
			for ok := true; ok && !m.gate.isReady(); ok = wait.For(m.ctx, catalogInterval) {
				m.gate.consult(u, m.forwarder.queryCatalog)
			}
		})
	}
	m.catalog.replay()
}

// Attach connects the machine to the root's member, once that is open.
func (m *Machine) Attach(root *member.Server, archiver *backup.Archiver) {
	if err := m.files.clearTemp(); err != nil {
		m.log.Warn("failed to delete temporary files of logical clusters", "error", err)
	}
	for kind, serve := range m.reports {
		root.Reports.ServeReport(kind, serve)
	}
	m.roster.backup = archiver
	m.roster.member.Store(root)
	m.tasks.spawn(m.runCatalog)
	m.tasks.spawn(func() {
		if wait.On(m.ctx, root.Ready()) {
			_, ahead := m.catalog.follow()
			m.catalog.holdContested(ahead)
			m.gate.confirm()
			// Machines that join a restored root lack the list, and would soon outvote it.
			_ = m.catalog.restoreDrains(m.ctx) // runCatalog retries, and logs a failure
		}
	})
}

// CatalogChanged is the root's store.Options.CatalogChanged.
func (m *Machine) CatalogChanged() { wait.Signal(m.wake) }

// runCatalog follows the catalog. Without logical clusters, it never wakes up.
func (m *Machine) runCatalog() {
	root, j, logged := m.roster.root(), m.newJanitor(), time.Time{}
	for chores := time.Now(); ; {
		_, ahead := m.catalog.follow()
		if time.Since(chores) >= catalogInterval {
			err := m.catalog.restoreEntries(m.ctx, ahead)
			if err == nil {
				err = m.catalog.restoreDrains(m.ctx)
			}
			if err == nil {
				err = m.renamer.follow(m.ctx)
			}
			if root.Local.Leadership().Role != replica.Leader {
				j = m.newJanitor()
			} else if err == nil {
				err = errors.Join(m.catalog.recordMachines(m.ctx, root.Local), j.run())
			}
			if err != nil && m.ctx.Err() == nil && time.Since(logged) >= time.Minute {
				logged = time.Now()
				m.log.Warn("failed to update the catalog of logical clusters; retrying",
					"error", err)
			}
			chores = time.Now()
		}
		var again <-chan time.Time
		if len(m.catalog.view().entries) > 0 || m.catalog.hasNewerDrains() ||
			m.catalog.hasUnloaded() {
			again = time.After(catalogInterval)
		}
		select {
		case <-m.wake:
		case <-again:
		case <-m.ctx.Done():
			return
		}
	}
}

// Ready returns a channel that is closed once the root's member is ready, and the machine routes
// clients by the catalog of that time. The root must not serve clients earlier.
func (m *Machine) Ready() <-chan struct{} { return m.gate.ready }

// Divert is the portmux.Config.Divert of the root's client ports.
func (m *Machine) Divert(conn net.Conn) func(net.Conn) {
	if _, secure := conn.(*tls.Conn); !secure {
		return nil
	}
	return m.router.divertFrom(0)(conn)
}

// HasData reports whether the machine may have files of a logical cluster's member.
func (m *Machine) HasData() bool { return m.files.hasData() }

// HasTenants reports whether the process serves the clients of any logical cluster.
func (m *Machine) HasTenants() bool { return !m.runners.isEmpty() }

// HasClusters reports whether the root has any logical cluster, on this machine or on another.
func (m *Machine) HasClusters() bool { return len(m.catalog.view().entries) > 0 || m.HasTenants() }

// HasCurrentCopies reports whether the machine holds an active cluster that, as far as its peers
// know, has not continued without it.
func (m *Machine) HasCurrentCopies() bool {
	return slices.ContainsFunc(m.catalog.view().sorted, func(e *Entry) bool {
		_, dismissed := m.gate.dismissed.Load(e.ID)
		return e.Active() && e.isHeldBy(m.name) && !dismissed
	})
}

// LocalMembers returns the status of this machine's members, by cluster name.
func (m *Machine) LocalMembers() map[string]*clusterspb.LogicalMember {
	all := make(map[string]*clusterspb.LogicalMember)
	for _, r := range m.runners.all {
		if e := r.entry.Load(); e.ownsPort() { // any other may share its name
			if s := r.status(); s.Member != nil {
				all[e.Name] = s.Member
			}
		}
	}
	return all
}

// Close stops all members, which transfer their leadership first.
func (m *Machine) Close() {
	m.tasks.stop()
	for _, r := range m.runners.all {
		<-r.done
	}
	m.resources.port.Close()
	m.tasks.running.Wait()
	m.resources.tables.close()
}
