package devcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	// stopTimeout is how long a node may take to shut down before it is killed.
	stopTimeout = 10 * time.Second
	// readyTimeout is how long a node may take to become ready before kvorum up reports an error.
	readyTimeout = 30 * time.Second
	// readyInterval is how often a starting node is probed.
	readyInterval = 50 * time.Millisecond
	// probeTimeout limits one readiness probe.
	probeTimeout = 2 * time.Second
)

// Config configures kvorum up.
type Config struct {
	// Dir is the directory that stores the cluster.
	Dir string
	// Nodes is the number of members of a new cluster. BasePort is its first port; each member uses
	// two. For both, 0 selects the default and is compatible with any existing cluster.
	Nodes, BasePort int
	// Archive replaces the members' archive configuration. If it is nil, the saved one is kept.
	Archive *Archive
	// Witness is the location of a witness, or LocalWitness. If it is empty, the saved one is kept.
	Witness string
	// Autopilot turns autopilot on or off. If it is nil, the saved setting is kept.
	Autopilot *bool
	// Program is the kvorum executable. Flags are passed to every member in addition to its name,
	// directory and addresses.
	Program string
	Flags   []string
	// Log receives the output of all members, each line prefixed with the member's name. Color
	// enables colored prefixes.
	Log   io.Writer
	Color bool
}

// Cluster starts and stops the members that are recorded in a directory. Its methods are safe for
// concurrent use.
type Cluster struct {
	// dir is the cluster's directory, as the user specified it.
	dir string
	// layout is replaced as a whole, under mu.
	layout atomic.Pointer[layout]
	log    *nodeLog
	// command returns the command line of node i.
	command func(i int) []string
	lock    io.Closer
	control *control // nil before Start
	agents  agents
	links   links

	// mu is held for the duration of each action.
	mu      sync.Mutex
	closed  bool            // no more nodes may be started
	members []*procs.Member // one per node in the layout
}

// NodeState describes one node in "kvorum up status" and in every control socket response.
type NodeState struct {
	Name   string `json:"name"`
	State  string `json:"state"`
	PID    int    `json:"pid,omitempty"`
	Client string `json:"client_url"`
	Peer   string `json:"peer_url"`
	// Links holds "cut" or a delay for each node to which this one's link is not intact.
	Links map[string]string `json:"links,omitempty"`
}

// Open opens the cluster in a directory, or creates a new one. No member runs until Start is
// called. Only one Cluster per directory can be open at a time.
func Open(cfg Config) (*Cluster, error) {
	if err := prepareDir(cfg.Dir); err != nil {
		return nil, err
	}
	lock, err := lockDir(cfg.Dir)
	if err != nil {
		return nil, err
	}
	_, missing := os.Stat(filepath.Join(cfg.Dir, updir.LayoutFile))
	if cfg, err = cfg.withWitness(diskerr.IsAbsent(missing)); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	var taken []string
	l, err := openLayout(cfg.Dir, cfg.Nodes, cfg.BasePort, func(address string) bool {
		free := procs.Free(address)
		if !free {
			taken = append(taken, address)
		}
		return free
	})
	if err == nil {
		err = l.setWitness(cfg.Dir, cfg.Witness)
	}
	if err == nil && cfg.Autopilot != nil {
		l.Autopilot = *cfg.Autopilot
		err = l.write(cfg.Dir)
	}
	if err == nil && cfg.Archive != nil {
		err = l.setArchive(cfg.Dir, *cfg.Archive)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("failed to resolve directory %s: %w", cfg.Dir, err),
			lock.Close())
	}
	var c *Cluster
	c = newCluster(cfg.Dir, l, newNodeLog(cfg.Log, cfg.Color, l), func(i int) []string {
		return append([]string{cfg.Program}, serveArgs(c.layout.Load(), dir, i, cfg.Flags)...)
	})
	c.lock = lock
	if note := l.portNote(cfg.Dir, cfg.BasePort, missing != nil, taken); note != "" {
		c.Say("%s", note)
	}
	if at := l.witnessLocation(cfg.Dir); at != "" {
		c.Say("a witness at %s breaks ties; check it with \"kvorum witness status\"", at)
	}
	if at := l.Archive.At; at != "" {
		c.Say("continuous backup to %s is enabled; check it with \"kvorum archive status %[1]s\"",
			at)
	}
	return c, nil
}

func newCluster(dir string, l *layout, log *nodeLog, command func(int) []string) *Cluster {
	c := &Cluster{dir: dir, log: log, command: command}
	c.agents.attached, c.agents.names = make(map[string]*attachment), make(map[string]string)
	c.agents.processes = make(map[string]*procs.Member)
	c.layout.Store(l)
	for i := range l.Nodes {
		c.members = append(c.members, c.newMember(i))
	}
	return c
}

// newMember returns the process handle for node i. Its command line is set when it starts.
func (c *Cluster) newMember(i int) *procs.Member {
	name := c.layout.Load().Nodes[i].Name
	m := &procs.Member{
		Name: name, StopWithStdin: true,
		Output: func() (io.WriteCloser, error) {
			return &lineWriter{log: c.log, name: name, number: i + 1}, nil
		},
		Died: func(err error) { c.logExit(name, err) },
	}
	c.agents.mu.Lock()
	defer c.agents.mu.Unlock()
	c.agents.processes[name] = m
	return m
}

// logExit reports a process that exited unexpectedly.
func (c *Cluster) logExit(name string, err error) {
	remedy := fmt.Sprintf("run \"kvorum up start %s\" to restart it", name)
	exit := (*exec.ExitError)(nil)
	switch {
	case err == nil: // a member exits with status 0 when it is removed from the cluster
		err = errors.New("exit status 0")
		remedy = fmt.Sprintf("if it was removed from the cluster, run \"kvorum up remove %s\" to "+
			"remove the node", name)
	case errors.As(err, &exit) && exit.ExitCode() == usage.ExitStatus:
		remedy = "restarting it unchanged will not help; see its last log line for the remedy"
	}
	c.log.printf("%s exited (%v); %s", name, err, remedy)
}

// Start starts all members, serves the control socket until ctx is canceled, and waits until all
// members are ready. Members that exit are tolerated as long as a quorum is running. If ctx is
// canceled, Start returns its error. The caller must call Close even if Start fails.
func (c *Cluster) Start(ctx context.Context) error {
	control, err := listenControl(c.dir)
	if err != nil {
		return err
	}
	c.control = control
	for _, i := range c.layout.Load().Present() {
		if err := c.start(i, launch{}); err != nil {
			return err
		}
	}
	control.wait.Go(func() { control.runServe(ctx, c) })
	if err := c.waitForQuorum(ctx); err != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("up: %w", err))
	}
	c.catchUp(ctx)
	return nil
}

// Close stops all members and waits for all goroutines. The cluster's data remains in its
// directory.
func (c *Cluster) Close() error {
	c.stopAll()
	if c.control != nil {
		c.control.close()
	}
	return c.lock.Close()
}

// Say prints a message from kvorum up itself among the members' log lines.
func (c *Cluster) Say(format string, args ...any) { c.log.printf(format, args...) }

// States returns the state of every node that has not been removed.
func (c *Cluster) States() []NodeState {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []NodeState
	for i, n := range c.layout.Load().Nodes {
		if n.Removed {
			continue
		}
		out = append(out, NodeState{
			Name: n.Name, State: string(c.members[i].State()), PID: c.members[i].PID(),
			Client: n.ClientURL(), Peer: n.PeerURL(), Links: Faults(c.linksFrom(n.Name)),
		})
	}
	return out
}

// running returns the number of nodes that are running and not paused.
func (c *Cluster) running() int {
	n := 0
	for _, s := range c.States() {
		if s.State == string(procs.Running) {
			n++
		}
	}
	return n
}

// launch holds additional arguments and environment variables for one start of a node.
type launch struct{ args, env []string }

// act performs one action on node i.
func (c *Cluster) act(action string, i int, more launch) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members[i]
	state := m.State()
	fail := func(format string, args ...any) error {
		return fmt.Errorf("%s %s: %w", action, m.Name, fmt.Errorf(format, args...))
	}
	switch {
	case action == "start" && state != procs.Stopped:
		return fail("the node is already %s", state)
	case action == "start" || action == "restart" && state == procs.Stopped:
		c.log.printf("start %s", m.Name)
		return c.startLocked(i, more)
	case state == procs.Stopped:
		return fail("the node is not running: run \"kvorum up start %s\" to start it", m.Name)
	}
	c.log.printf("%s %s", action, m.Name)
	switch {
	case action == "stop":
		return stop(m)
	case action == "restart":
		return errors.Join(stop(m), c.startLocked(i, launch{}))
	case action == "kill":
		return m.Kill()
	case action == "pause" && state == procs.Paused:
		return fail("the node is already paused")
	case action == "pause":
		if err := m.Pause(); err != nil {
			return err
		}
		return m.AwaitPaused(readyTimeout)
	case action == "resume" && state != procs.Paused:
		return fail("the node is not paused")
	case action == "resume":
		return m.Resume()
	}
	return fail("%w", usage.Errorf("unknown action %q", action))
}

// start starts node i, which must be stopped.
func (c *Cluster) start(i int, more launch) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.startLocked(i, more)
}

func (c *Cluster) startLocked(i int, more launch) error {
	m := c.members[i]
	if c.closed {
		return fmt.Errorf("start %s: kvorum up is shutting down", m.Name)
	}
	m.Command, m.Env = c.command(i), more.env
	if c.control != nil {
		m.Env = append(m.Env, SocketVariable+"="+c.control.listener.Addr().String())
	}
	return m.Start(more.args...)
}

// stop shuts a process down gracefully, and kills it after stopTimeout.
func stop(m *procs.Member) error {
	err := m.Stop(stopTimeout)
	if errors.Is(err, procs.ErrKilled) {
		return fmt.Errorf("stop %s: the process did not exit within %v and was killed", m.Name,
			stopTimeout)
	}
	return err
}

// stopAll stops all processes concurrently.
func (c *Cluster) stopAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	var wait sync.WaitGroup
	for _, m := range c.members {
		wait.Go(func() {
			if err := stop(m); err != nil {
				c.log.printf("%v", err)
			}
		})
	}
	wait.Wait()
}

// waitForQuorum waits until all nodes are ready. Nodes that exit are tolerated as long as a quorum
// is running.
func (c *Cluster) waitForQuorum(ctx context.Context) error {
	var failed error
	for _, i := range c.layout.Load().Present() {
		failed = errors.Join(failed, c.waitReady(ctx, i))
	}
	if failed == nil || ctx.Err() != nil || c.running() < c.layout.Load().quorum() {
		return failed
	}
	for line := range strings.Lines(failed.Error()) {
		c.log.printf("%s; continuing with the remaining nodes", strings.TrimSuffix(line, "\n"))
	}
	return nil
}

// waitReady waits until node i serves reads: linearizable reads if a quorum is running, and
// serializable reads otherwise. It returns early if the node exits, and extends the timeout for a
// node that is still loading a long history.
func (c *Cluster) waitReady(ctx context.Context, i int) error {
	late := time.NewTimer(readyTimeout)
	defer late.Stop()
	c.mu.Lock()
	m := c.members[i]
	c.mu.Unlock()
	ended := m.Done()
	conn, err := client.Open(client.Config{Endpoints: []string{c.layout.Load().Nodes[i].Client}})
	if err != nil {
		return err
	}
	defer conn.Close()
	ticker := time.Tick(readyInterval)
	for {
		expectsQuorum := c.running() >= c.layout.Load().quorum() && !c.hasCutLink()
		err := probeReady(ctx, conn, expectsQuorum)
		if err == nil {
			return nil
		}
		select {
		case <-ended:
			return fmt.Errorf("%s exited: %s", m.Name, cmp.Or(m.LastLine(), "no output"))
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready yet: %w", m.Name, err)
		case <-late.C:
			if !isStarting(ctx, c.layout.Load().Nodes[i].ClientURL()) {
				return fmt.Errorf("%s is not ready yet: %w", m.Name, err)
			}
			late.Reset(readyTimeout)
		case <-ticker:
		}
	}
}

// isStarting reports whether a node's /readyz response has a Retry-After header, which means that
// the node will become ready without intervention.
func isStarting(ctx context.Context, clientURL string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, clientURL+"/readyz", nil)
	if err != nil {
		return false
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	_ = resp.Body.Close()
	return resp.Header.Get("Retry-After") != ""
}

// probeReady reads a key, which need not exist. A linearizable read waits for a leader and would be
// logged as a slow request, so it is sent only once there is a leader. If authentication is
// enabled, the member rejects the read only after that wait, so the rejection also proves
// readiness.
func probeReady(ctx context.Context, conn *client.Client, quorum bool) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if quorum {
		if s, err := conn.Status(ctx); err == nil {
			switch w, _ := memberspb.WitnessOf(s); {
			case s.Leader == 0:
				return errors.New("the member has no leader")
			case w.State == voting.WitnessPending && (w.Problem == "" || !isUpgraded(s)):
				return errors.New("the witness has not been added")
			}
		}
	}
	_, err := conn.Range(ctx, &pb.RangeRequest{
		Key: []byte{0}, Serializable: !quorum, CountOnly: true,
	})
	if errhint.Same(err, rpctypes.ErrGRPCUserEmpty) {
		return nil
	}
	return err
}

// serveArgs returns the arguments of kvorum serve for node i of the cluster in dir.
func serveArgs(l *layout, dir string, i int, flags []string) []string {
	n := l.Nodes[i]
	if l.KubernetesShares { // first, so that flags can turn it off
		flags = append([]string{"--kubernetes-shares"}, flags...)
	}
	args := append([]string{
		"serve",
		"--name=" + n.Name,
		"--data-dir=" + filepath.Join(dir, n.Name),
		"--listen-client-urls=" + n.ClientURL(),
		"--advertise-client-urls=" + n.ClientURL(),
		"--listen-peer-urls=" + n.PeerURL(),
		"--initial-advertise-peer-urls=" + n.PeerURL(),
		"--stop-with-stdin",
	}, flags...)
	if l.Autopilot {
		args = append(args, "--autopilot")
	}
	args = append(args, l.Archive.args()...)
	if at := l.witnessLocation(dir); at != "" {
		args = append(args, "--witness="+at)
	}
	if n.Joined {
		return append(args, "--join="+strings.Join(l.others(i), ","))
	}
	return append(args, "--initial-cluster="+l.initialCluster(),
		"--initial-cluster-token="+l.Token, "--initial-cluster-state=new")
}
