package logical

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// maxPortProbes limits the ports that are tried for a cluster that names none.
	maxPortProbes = 32
	// witnessTimeout limits the wait for the witness of a new cluster.
	witnessTimeout = 10 * time.Second

	pairWarning = "two replicas without a witness do not survive the failure of either machine: " +
		"use three replicas, or check the root's witness"
)

// creation is a Create request in progress.
type creation struct {
	*service
	stream clusterspb.Clusters_CreateServer
	req    *clusterspb.ClusterCreateRequest
	// draft is the entry without a placement, and without a port unless the request has one.
	draft *Entry
	shown rateLimit
	// plan is that of the restore, if there is one.
	plan restoreplan.Plan
	// restoredBytes is the size of the database that has been restored from an archive, or 0.
	restoredBytes int64
	// warnings are those of the last placement.
	warnings []string
}

// Create implements clusterspb.ClustersServer.
func (s *service) Create(stream clusterspb.Clusters_CreateServer) (err error) {
	ctx := stream.Context()
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	operation := "ClusterCreate"
	if req.DryRun != nil {
		operation, req.Settings = "ClusterCreateDryRun", req.DryRun
	}
	end, err := s.begin(ctx, operation, "name", req.Settings.GetName(),
		"port", req.Settings.GetPort(), "server_names", req.Settings.GetServerNames(),
		"client_names", req.Settings.GetClientNames(), "restore", req.Restore.GetCluster(),
		"in_place", req.Restore.GetInPlace(), "authentication", req.RootPassword != "")
	if err != nil {
		return err
	}
	defer end(&err)
	c := &creation{service: s, stream: stream, req: req}
	if req.Restore.GetInPlace() {
		err = c.inherit(ctx)
	} else {
		c.draft, err = newEntry(req.Settings)
	}
	if err != nil {
		return err
	}
	if err := c.checkRequest(ctx); err != nil {
		return err
	}
	if err := c.planAccess(ctx); err != nil {
		return err
	}
	e, err := c.register(ctx)
	if err != nil {
		return err
	}
	if req.DryRun != nil {
		planned := &clusterspb.LogicalCluster{Settings: req.Settings}
		return stream.Send(&clusterspb.ClusterCreateResponse{Cluster: planned})
	}
	_ = s.catalog.recordMachines(ctx, s.root.Local) // runCatalog retries
	cluster, err := c.activate(ctx, e)
	if err != nil {
		return err
	}
	cluster.Warnings = slices.Concat(c.plan.Warnings, c.warnings)
	if cluster.Open {
		cluster.Warnings = append(cluster.Warnings, openWarning(e))
	}
	if e.Awaited == nil && !c.awaitWitness(ctx, e) && len(e.Machines) == 2 {
		cluster.Warnings = append(cluster.Warnings, pairWarning)
	}
	return stream.Send(&clusterspb.ClusterCreateResponse{Cluster: cluster})
}

// awaitWitness reports whether a new cluster has a witness that all members can use.
func (c *creation) awaitWitness(ctx context.Context, e *Entry) (ok bool) {
	if voting.IsWitnessUseful(len(e.Machines)) && c.roster.hasWitness() &&
		c.roster.atSettingsLevel() {
		_, ok = c.roster.await(ctx, e, witnessTimeout, func(e *Entry, all []*machineStatus) bool {
			return !slices.ContainsFunc(all, func(s *machineStatus) bool {
				return e.uses(s.name) && !s.Clusters[e.ID].Witnessed
			})
		})
	}
	return ok
}

// show reports progress to the client, at most once a second.
func (c *creation) show(format string, args ...any) {
	if c.shown.allow() { // a failure also cancels the request's context
		_ = c.stream.Send(&clusterspb.ClusterCreateResponse{Progress: fmt.Sprintf(format, args...)})
	}
}

// checkRequest rejects settings that cannot work on this root.
func (c *creation) checkRequest(ctx context.Context) error {
	req := c.req
	if req.DryRun != nil && req.SnapshotBytes == 0 && req.Restore == nil {
		return invalid("a dry run requires a snapshot or an archive")
	}
	if req.Replicas != 0 && len(req.Machines) > 0 && int(req.Replicas) != len(req.Machines) {
		return invalid("%d replicas do not match %d machines: specify only the machines",
			req.Replicas, len(req.Machines))
	}
	for _, row := range c.root.Local.Members() {
		if slices.ContainsFunc(row.PeerURLs, func(u string) bool {
			return strings.HasPrefix(u, "unix")
		}) {
			return rejected("logical clusters require http or https peer URLs, but member %s "+
				"has %s", row.Name, strings.Join(row.PeerURLs, ","))
		}
	}
	if err := c.roster.requireSettingsLevel("--autopilot"); err != nil && c.draft.Autopilot {
		return err
	}
	return cmp.Or(checkReplicas(req.Replicas), c.checkNames(ctx, c.draft))
}

func checkReplicas(count uint32) error {
	if count > MaxReplicas {
		return invalid("too many replicas: use 1 to %d", MaxReplicas)
	}
	return nil
}

// register adds the cluster to the catalog, after it has imported its data if it has any. A dry
// run returns no entry.
func (c *creation) register(ctx context.Context) (*Entry, error) {
	if c.req.SnapshotBytes == 0 && c.req.Restore == nil {
		return c.catalog.change(ctx, func(v *view) (*Entry, error) {
			e, err := c.place(ctx, v)
			if err != nil {
				return nil, err
			}
			e.Token, e.Founders = rand.Text(), make(map[string][]string)
			for _, name := range e.Machines {
				e.Founders[name] = c.roster.peerURLs()[name]
			}
			e.ID = member.ClusterID(e.Founders, e.Token)
			return e, nil
		})
	}
	// Reject what can be rejected before a long upload.
	_, err := c.catalog.change(ctx, func(v *view) (*Entry, error) {
		_, err := c.place(ctx, v)
		return nil, err
	})
	if err == nil {
		err = c.importData(ctx)
	}
	if err != nil || c.req.DryRun != nil {
		return nil, err
	}
	// The data has arrived, so an interrupt must not leave it without an entry.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), createTimeout)
	defer cancel()
	e, err := c.catalog.change(ctx, func(v *view) (*Entry, error) { return c.place(ctx, v) })
	if isRejection(err) { // after any other error, the entry may exist
		return nil, cmp.Or(c.files.remove(c.files.clusterDir(c.draft)), err)
	}
	return e, err
}

// place completes the draft with machines and a port that is free on all of them.
func (c *creation) place(ctx context.Context, v *view) (*Entry, error) {
	e := *c.draft
	err := cmp.Or(v.checkFree(&e), v.checkPortReuse(&e, c.req.Restore.GetCluster()))
	if err != nil {
		return nil, err
	}
	machines, err := c.reservePort(ctx, v, &e)
	if err != nil {
		return nil, err
	}
	p := c.plannerFor(v, machines, &e)
	p.allowsDown = c.req.Restore != nil && c.root.Local.FeatureLevel() >= level.ClusterMachines
	replicas, root := DefaultReplicas, c.root
	if n := len(root.Local.Members()); n == 1 || n == 2 && root.Cluster.Witness.Exists() {
		replicas = n
	}
	e.Machines, e.Placed = c.req.Machines, len(c.req.Machines) == 0
	if e.Placed {
		e.Machines, err = p.choose(nil, cmp.Or(int(c.req.Replicas), replicas))
	} else {
		err = p.check(e.Machines, nil)
	}
	if err != nil {
		return nil, err
	}
	c.warnings = nil
	for _, s := range machines {
		switch {
		case !e.uses(s.name):
		case s.err != nil:
			c.warnings = append(c.warnings, "machine "+s.name+" does not respond, and receives "+
				"its copy when it returns")
		case s.mayLackMemory(1):
			c.warnings = append(c.warnings, "machine "+s.name+" may run short of memory if all "+
				"of its clusters become busy: raise its --memory-budget, or add machines")
		}
	}
	return &e, p.deferDown(&e)
}

// plannerFor returns the planner for the new cluster. Restored data is already on this machine's
// disk, so it must not count twice.
func (c *creation) plannerFor(v *view, machines []*machineStatus, e *Entry) *planner {
	for _, s := range machines {
		if s.name == c.name && s.Capacity != nil && s.Capacity.DiskBytes != nil {
			*s.Capacity.DiskBytes += c.restoredBytes
		}
	}
	return newPlanner(v, machines, e, max(c.req.GetSnapshotBytes(), c.restoredBytes))
}

// reservePort tests e.Port on all machines, or sets it to a port that passes the test.
func (c *creation) reservePort(ctx context.Context, v *view, e *Entry) ([]*machineStatus, error) {
	if e.Replaces != 0 { // the running cluster has the port
		return c.roster.survey(ctx, statusQuery{Capacity: true}, nil), nil
	}
	automatic := e.Port == 0
	for try := 1; ; try++ {
		if automatic {
			e.Port = v.unusedPort(max(e.Port+1, FirstPort))
			if e.Port == 0 {
				return nil, rejected("all ports from %d on have been used: specify one", FirstPort)
			}
		}
		machines := c.roster.survey(ctx, statusQuery{Port: e.Port, Capacity: true}, nil)
		i := slices.IndexFunc(machines, func(s *machineStatus) bool { return s.PortError != "" })
		if i < 0 {
			return machines, nil
		}
		if !automatic || try == maxPortProbes {
			return nil, rejected("machine %s cannot use port %d (%s): choose another port",
				machines[i].name, e.Port, machines[i].PortError)
		}
	}
}

// activate waits until all members are ready, and admits clients. If the request ends first, the
// janitor continues.
func (c *creation) activate(ctx context.Context, e *Entry) (*clusterspb.LogicalCluster, error) {
	backoff := wait.Backoff{Min: pollInterval, Max: maxPollInterval}
	if e.Founders != nil {
		backoff.Max = 4 * pollInterval
	}
	query, faults := statusQuery{Cluster: e.ID, Replaced: e.Replaces}, make(faultTimers)
	names := e.holders()
	if e.Replaces != 0 { // the running cluster may be on other machines
		names = nil
	}
	for {
		machines := c.roster.survey(ctx, query, names)
		if err := c.catalog.advanceCreation(ctx, e, machines, faults); err != nil {
			return nil, err
		}
		v := c.catalog.view()
		if now := v.entries[e.ID]; now != nil && now.Phase != creating {
			if old := v.entries[e.Replaces]; old != nil {
				c.roster.await(ctx, old, spreadTimeout, hasSpread)
			}
			return c.result(ctx, now)
		}
		c.show("starting the members on %s", strings.Join(e.Machines, ", "))
		if !backoff.Wait(ctx) {
			return nil, ctx.Err()
		}
	}
}

// result returns the outcome of a creation that has ended, once the machines have acted on it.
func (c *creation) result(ctx context.Context, e *Entry) (*clusterspb.LogicalCluster, error) {
	machines, _ := c.roster.await(ctx, e, spreadTimeout, func(e *Entry, all []*machineStatus) bool {
		// The port of an in-place restore opens only after the replaced cluster has closed it.
		return hasSpread(e, all) && (!e.live() || e.Origin == 0 || firstFault(e, all) == "")
	})
	switch {
	case e.live():
		return c.monitor.describe(e, machines), nil
	case e.Failure == "":
		return nil, status.Errorf(codes.Aborted, "logical cluster %s was deleted while it was "+
			"being created", e.Name)
	case e.Origin != 0:
		return nil, rejected("%s; the restore was rolled back", e.Failure)
	}
	return nil, rejected("%s; the creation was rolled back", e.Failure)
}

// createTimeout is how long a fault may last before the creation of a cluster is rolled back.
const createTimeout = 15 * time.Second

// advanceCreation takes all steps that are due.
func (c *catalog) advanceCreation(
	ctx context.Context, created *Entry, machines []*machineStatus, faults faultTimers,
) error {
	fault := faults.overdue(created, machines)
	next := func() *Entry { return c.observed(machines).creationStep(created.ID, fault) }
	for next() != nil {
		e, err := c.change(ctx, func(*view) (*Entry, error) { return next(), nil })
		if e == nil || err != nil {
			return err
		}
		if e.Failure != "" {
			c.log.Warn("rolled back the creation or restore of a logical cluster",
				"cluster", e.Name, "reason", e.Failure)
		}
	}
	return nil
}

// faultTimers has the time since which each new cluster has had a fault, by ID.
type faultTimers map[uint64]time.Time

// overdue returns firstFault once there has been one for createTimeout.
func (t faultTimers) overdue(e *Entry, machines []*machineStatus) string {
	fault := firstFault(e, machines)
	switch since, found := t[e.ID]; {
	case fault == "":
		delete(t, e.ID)
	case !found:
		t[e.ID] = time.Now()
	case time.Since(since) > createTimeout:
		return fault
	}
	return ""
}
