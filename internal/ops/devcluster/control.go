package devcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	lockFile = "up.lock"
	// maxSocketPath is a Unix socket path length that all systems accept (the limit on darwin is
	// 104 bytes, including the final NUL).
	maxSocketPath = 100
	// maxControlBytes limits the size of a control request.
	maxControlBytes = 64 << 10
	// controlReadTimeout limits the time to read a request, and controlResponseTimeout the time to
	// respond.
	controlReadTimeout     = 5 * time.Second
	controlResponseTimeout = updir.MaxNodes * (stopTimeout + readyTimeout)
)

// Request is a command for a running kvorum up. It is sent as one JSON object, and the reply is a
// Response.
type Request struct {
	Action string   `json:"action"`
	Nodes  []string `json:"nodes"`
	// ForceNewCluster applies only when a single node is started.
	ForceNewCluster bool `json:"force_new_cluster,omitempty"`
	// From, OneWay and Delay are the flags of a partition.
	From   []string      `json:"from,omitempty"`
	OneWay bool          `json:"one_way,omitempty"`
	Delay  time.Duration `json:"delay,omitempty"`
	// User and Password authenticate add and remove requests if authentication is enabled.
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// Response reports the state of all nodes after a Request.
type Response struct {
	// Error is empty on success.
	Error string `json:"error,omitempty"`
	// These fields classify Error, and thereby select the exit status.
	UsageError  bool `json:"misuse,omitempty"`
	Denied      bool `json:"denied,omitempty"`
	Unavailable bool `json:"unavailable,omitempty"`

	Nodes []NodeState `json:"nodes"`
	// HasAgents is always true. Without it, release 0.7.0 rejects the response to a partition.
	HasAgents bool `json:"has_agents,omitempty"`
}

// control is the socket on which kvorum up accepts requests to stop and start nodes. Any user with
// access to the directory can use it.
type control struct {
	dir      string
	listener net.Listener
	cleanup  func()
	wait     sync.WaitGroup
}

// lockDir ensures that only one kvorum up runs in dir, which must exist.
func lockDir(dir string) (io.Closer, error) {
	lock, err := vfs.Default.Lock(filepath.Join(dir, lockFile))
	if diskerr.Of(err) == diskerr.Denied {
		return nil,
			usage.Errorf("directory %s is not writable (%w): change its owner, or specify "+
				"another directory with --dir", dir, err)
	}
	const use = "run \"kvorum up status\" to list its members or \"kvorum up start all\" to " +
		"start the stopped ones, or use --dir to run another cluster"
	switch {
	case errors.Is(err, syscall.EAGAIN):
		return nil, usage.Errorf("kvorum up is already running in %s: "+use, dir)
	case err != nil:
		return nil, usage.Errorf("kvorum up is already running in %s (%w): "+use, dir, err)
	}
	return lock, nil
}

// listenControl opens the control socket of dir, which the caller must have locked.
func listenControl(dir string) (*control, error) {
	path, cleanup, err := socketPath(dir)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("failed to remove the old control socket: %w", err)
	}
	listener, err := net.Listen("unix", path)
	if err != nil {
		cleanup()
		return nil, fmt.Errorf("failed to open the control socket: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, updir.AddressFile), []byte(path+"\n"),
		0o600); err != nil {
		listener.Close()
		cleanup()
		return nil, fmt.Errorf("failed to write %s: %w", updir.AddressFile, err)
	}
	return &control{dir: dir, listener: listener, cleanup: cleanup}, nil
}

// socketPath returns a socket path in dir, or in a temporary directory if that path would be too
// long.
func socketPath(dir string) (path string, cleanup func(), err error) {
	absolute, err := filepath.Abs(dir)
	if err != nil {
		return "", nil, err
	}
	if path = filepath.Join(absolute, "up.sock"); len(path) <= maxSocketPath {
		return path, func() {}, nil
	}
	temporary, err := os.MkdirTemp("", "kvorum-up-")
	if err != nil {
		return "", nil, fmt.Errorf("failed to create a directory for the control socket: %w", err)
	}
	return filepath.Join(temporary, "up.sock"), func() { _ = os.RemoveAll(temporary) }, nil
}

// runServe serves requests until close is called.
func (c *control) runServe(ctx context.Context, nodes *Cluster) {
	for {
		conn, err := c.listener.Accept()
		if err != nil {
			return
		}
		c.wait.Go(func() { handleControl(ctx, conn, nodes) })
	}
}

// close stops accepting requests and waits for those in progress.
func (c *control) close() {
	_ = c.listener.Close()
	c.wait.Wait()
	_ = os.Remove(filepath.Join(c.dir, updir.AddressFile))
	c.cleanup()
}

func handleControl(ctx context.Context, conn net.Conn, nodes *Cluster) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(controlReadTimeout))
	var req Request
	if err := json.NewDecoder(io.LimitReader(conn, maxControlBytes)).Decode(&req); err != nil {
		return
	}
	if req.Action == AttachAction && len(req.Nodes) == 1 {
		_ = conn.SetDeadline(time.Time{}) // the member may be paused
		nodes.serveAgent(ctx, req.Nodes[0], conn)
		return
	}
	_ = conn.SetDeadline(time.Now().Add(controlResponseTimeout))
	err := controlAct(ctx, nodes, req)
	resp := Response{Nodes: nodes.States(), HasAgents: true}
	if err != nil {
		resp.Error = errhint.Line(err)
		resp.UsageError = usage.Is(err)
		resp.Denied = errhint.IsDenied(err)
		resp.Unavailable = errhint.IsUnavailable(err)
	}
	_ = json.NewEncoder(conn).Encode(resp)
}

// controlAct performs the action on each node in order, continues after failures, and then waits
// until the started nodes are ready.
func controlAct(ctx context.Context, nodes *Cluster, req Request) error {
	if req.Action == "status" {
		return nil
	}
	if err := nodes.resolveRoles(ctx, &req); err != nil {
		return err
	}
	nodes.narrate(0) // earlier events precede the action's line
	switch req.Action {
	case "partition":
		return nodes.partition(ctx, req)
	case "heal":
		return nodes.heal(ctx)
	case "add":
		return nodes.add(ctx, req)
	case "remove":
		return nodes.remove(ctx, req)
	}
	indexes, err := nodeIndexes(nodes, req)
	if err != nil {
		return err
	}
	var more launch
	if req.ForceNewCluster {
		if len(indexes) != 1 {
			return usage.Errorf("--force-new-cluster requires exactly one node, which becomes " +
				"the only member")
		}
		more.args = []string{"--force-new-cluster"}
	}
	var failed []error
	var started []int
	for _, i := range indexes {
		if err := nodes.act(req.Action, i, more); err != nil {
			failed = append(failed, err)
		} else if req.Action == "start" || req.Action == "restart" {
			started = append(started, i)
		}
	}
	for _, i := range started {
		failed = append(failed, nodes.waitReady(ctx, i))
	}
	return errors.Join(failed...)
}

// nodeIndexes resolves the node names in req. "all" selects every node that the action applies to.
func nodeIndexes(nodes *Cluster, req Request) ([]int, error) {
	var indexes []int
	for _, name := range req.Nodes {
		if name == "all" {
			return indexesFor(req.Action, nodes), nil
		}
		i, err := nodes.layout.Load().find(name)
		if err != nil {
			return nil, err
		}
		indexes = append(indexes, i)
	}
	return indexes, nil
}

func indexesFor(action string, nodes *Cluster) []int {
	var indexes []int
	present := nodes.layout.Load().Present()
	for i, s := range nodes.States() {
		if i == len(present) {
			break // the node was added concurrently
		}
		fits := s.State != string(procs.Stopped)
		switch action {
		case "start":
			fits = s.State == string(procs.Stopped)
		case "restart":
			fits = true
		case "pause":
			fits = s.State == string(procs.Running)
		case "resume":
			fits = s.State == string(procs.Paused)
		}
		if fits {
			indexes = append(indexes, present[i])
		}
	}
	return indexes
}

// Send sends one request to the kvorum up that runs in dir. The response may list nodes even if an
// error is returned.
func Send(dir string, req Request) (Response, error) {
	var resp Response
	address, err := bounded.ReadFile(filepath.Join(dir, updir.AddressFile), updir.MaxFileBytes)
	if err != nil {
		return resp,
			fmt.Errorf("kvorum up is not running in %s: start it with \"kvorum up\", or specify "+
				"its directory with --dir", dir)
	}
	conn, err := net.Dial("unix", strings.TrimSpace(string(address)))
	if err != nil {
		return resp,
			fmt.Errorf("kvorum up is no longer running in %s: restart it with \"kvorum up\"; the "+
				"cluster's data is preserved", dir)
	}
	return roundTrip(conn, "kvorum up in "+dir, req)
}

// SendTo is like Send, for the path of the control socket.
func SendTo(socket string, req Request) (Response, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return Response{}, fmt.Errorf("kvorum up is no longer running: %w", err)
	}
	return roundTrip(conn, "kvorum up", req)
}

// roundTrip sends a request over conn, and closes it. to names the other end in errors.
func roundTrip(conn net.Conn, to string, req Request) (resp Response, err error) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(controlResponseTimeout))
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return resp, fmt.Errorf("failed to send the request to %s: %w", to, err)
	}
	if err := json.NewDecoder(conn).Decode(&resp); err != nil {
		return resp, usage.Unavailable(fmt.Errorf("%s did not respond: %w", to, err))
	}
	switch {
	case resp.UsageError:
		return resp, usage.Errorf("%s", resp.Error)
	case resp.Denied:
		return resp, usage.Denied(errors.New(resp.Error))
	case resp.Unavailable:
		return resp, usage.Unavailable(errors.New(resp.Error))
	case resp.Error != "":
		return resp, errors.New(resp.Error)
	}
	return resp, nil
}
