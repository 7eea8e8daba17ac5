package devcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// exitTimeout is how long a removed node may take to exit on its own.
const exitTimeout = 10 * time.Second

// add creates and starts another node, which joins the cluster automatically.
func (c *Cluster) add(ctx context.Context, req Request) error {
	conn, err := c.open(ctx, c.layout.Load().ClientURLs(), &req)
	if err != nil {
		return err
	}
	defer conn.Close()
	names, err := memberNames(ctx, conn)
	if err != nil {
		return errhint.Member("up add", err)
	}
	if err := c.checkRoomToGrow(names); err != nil {
		return err
	}
	var more launch
	if req.User != "" {
		more.env = []string{"KVORUM_JOIN_USER=" + req.User + ":" + req.Password}
	}
	i, err := c.createNode(names)
	if err != nil {
		return err
	}
	c.log.printf("add %s", c.layout.Load().Nodes[i].Name)
	if err := c.start(i, more); err != nil {
		return err
	}
	name := c.layout.Load().Nodes[i].Name
	err = c.waitReady(ctx, i)
	if err == nil {
		err = waitNamed(ctx, conn, name)
	}
	if err != nil {
		return fmt.Errorf("%w; a node joins only if the enlarged cluster would have a quorum "+
			"without it: heal or start the others, or run \"kvorum up remove %s\"", err, name)
	}
	return nil
}

// checkRoomToGrow fails if the members would reject a new one, because too few of them are
// connected for a quorum of the enlarged cluster. The new node would otherwise retry forever.
func (c *Cluster) checkRoomToGrow(members []string) error {
	states := slices.DeleteFunc(c.States(),
		func(s NodeState) bool { return !slices.Contains(members, s.Name) })
	connected := 0
	for _, from := range states {
		missing := 0
		for _, to := range states {
			if to.State != string(procs.Running) || from.Links[to.Name] == cutFault {
				missing++
			}
		}
		connected = max(connected, len(members)-missing)
	}
	need := voting.Quorum(len(members) + 1)
	if len(members) <= 1 || len(states) == 0 || connected >= need {
		return nil
	}
	return fmt.Errorf("up add: only %d members are connected, but %d members would need a quorum "+
		`of %d: run "kvorum up heal", or start or resume the others`,
		connected, len(members)+1, need)
}

// waitNamed waits until the member list contains name, so that the next command can refer to the
// member. A member publishes its name some time after it starts serving.
func waitNamed(ctx context.Context, conn *client.Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	ticker := time.Tick(readyInterval)
	for {
		names, err := memberNames(ctx, conn)
		if slices.Contains(names, name) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s has not appeared in the member list yet: %w", name,
				cmp.Or(err, ctx.Err()))
		case <-ticker:
		}
	}
}

// memberNames returns the names of the cluster's members.
func memberNames(ctx context.Context, conn *client.Client) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	list, err := conn.MemberList(ctx, true)
	if err != nil {
		return nil, err
	}
	for _, m := range list.Members {
		names = append(names, m.Name)
	}
	return names, nil
}

// authStatus is a node's response to AuthStatus, which requires a quorum.
type authStatus struct {
	url     string
	hasAuth bool
	err     error
}

// firstWithQuorum returns the first successful response of the nodes, or else the last failure.
// A node that "kvorum up partition" has cut off still accepts connections.
func firstWithQuorum(ctx context.Context, urls []string) authStatus {
	responses := make(chan authStatus, len(urls))
	for _, url := range urls {
		go func() {
			conn, err := client.Open(client.Config{Endpoints: []string{url}})
			if err != nil {
				responses <- authStatus{err: err}
				return
			}
			defer conn.Close()
			resp, err := client.AuthRequest(ctx, conn, pb.AuthClient.AuthStatus,
				&pb.AuthStatusRequest{})
			responses <- authStatus{url, resp.GetEnabled(), err}
		}()
	}
	last := authStatus{err: errors.New("there is no other node")}
	for range urls {
		last = <-responses
		if last.err == nil {
			break
		}
	}
	return last
}

// open returns a client that is authorized to change the membership. It is called before a node is
// created, so that a failure does not leave behind a node that cannot join. If authentication is
// disabled, open clears the credentials in req.
func (c *Cluster) open(
	ctx context.Context, at []string, req *Request,
) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	node := firstWithQuorum(ctx, at)
	if node.err != nil {
		return nil, errhint.Member("up "+req.Action, node.err)
	}
	cfg := client.Config{Endpoints: []string{node.url}}
	if !node.hasAuth {
		req.User, req.Password = "", ""
		return client.Open(cfg)
	}
	if req.User == "" {
		return nil, usage.Denied(
			fmt.Errorf("up %s: authentication is enabled: pass --user root", req.Action))
	}
	cfg.User, cfg.Password = req.User, req.Password
	conn, err := client.Open(cfg)
	if err != nil {
		return nil, err
	}
	// Only root may list users, so this checks for the root role.
	if _, err := client.AuthRequest(ctx, conn, pb.AuthClient.UserList,
		&pb.AuthUserListRequest{}); err != nil {
		_ = conn.Close()
		return nil, errhint.Member("up "+req.Action, err)
	}
	return conn, nil
}

// createNode adds a node to the layout and saves the layout. The node's name differs from every
// name in members, which may include members that kvorum up did not start.
func (c *Cluster) createNode(members []string) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.layout.Load()
	switch {
	case len(old.Present()) >= updir.MaxNodes:
		return 0, usage.Errorf("the cluster already has %d nodes, the maximum for kvorum up",
			updir.MaxNodes)
	case len(old.Nodes) >= updir.MaxLifetimeNodes:
		return 0,
			usage.Errorf("this cluster has reached its lifetime limit of %d nodes, including "+
				"removed ones: start another cluster with --dir", updir.MaxLifetimeNodes)
	}
	taken := make(map[int]bool)
	for _, n := range old.Nodes {
		if n.Removed {
			continue
		}
		for _, address := range []string{n.Client, n.Peer} {
			_, port, _ := net.SplitHostPort(address)
			number, _ := strconv.Atoi(port)
			taken[number] = true
		}
	}
	base := 0
	if _, port, _ := net.SplitHostPort(old.Nodes[0].Client); port != "2379" {
		base, _ = strconv.Atoi(port)
	}
	i := len(old.Nodes)
	port, err := pickPorts(firstPort(i, base), taken, procs.Free)
	if err != nil {
		return 0, err
	}
	for _, n := range old.Nodes {
		members = append(members, n.Name)
	}
	number := i + 1
	for slices.Contains(members, nodeName(number)) {
		number++
	}
	next := *old
	next.Nodes = append(slices.Clone(old.Nodes), updir.Node{
		Name: nodeName(number), Joined: true,
		Client: net.JoinHostPort(loopback, strconv.Itoa(port)),
		Peer:   net.JoinHostPort(loopback, strconv.Itoa(port+1)),
	})
	if err := next.write(c.dir); err != nil {
		return 0, fmt.Errorf("failed to save the new node: %w", err)
	}
	c.layout.Store(&next)
	c.members = append(c.members, c.newMember(i))
	return i, nil
}

// remove removes one node from the cluster and waits for its process to exit.
func (c *Cluster) remove(ctx context.Context, req Request) error {
	if len(req.Nodes) != 1 {
		return usage.Errorf("up remove requires exactly one node name")
	}
	layout := c.layout.Load()
	i, err := layout.find(req.Nodes[0])
	if err != nil {
		return err
	}
	name := layout.Nodes[i].Name
	// Try the removed node last, because it exits immediately.
	conn, err := c.open(ctx, append(layout.others(i), layout.Nodes[i].ClientURL()), &req)
	if err != nil {
		return err
	}
	defer conn.Close()
	c.log.printf("remove %s", name)
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	list, err := conn.MemberList(ctx, true)
	if err != nil {
		return errhint.Member("up remove "+name, err)
	}
	for _, m := range list.Members {
		if !slices.Contains(m.PeerURLs, layout.Nodes[i].PeerURL()) {
			continue // a member with the same name may be this node's replacement
		}
		if err := removeWhenHealthy(ctx, conn, m.ID); err != nil {
			return errhint.Member("up remove "+name, err)
		}
	}
	return c.markRemoved(i, name)
}

// removeWhenHealthy removes a member. It retries until the members have been connected for long
// enough to accept a membership change.
func removeWhenHealthy(ctx context.Context, conn *client.Client, id uint64) error {
	ticker := time.Tick(readyInterval)
	for {
		_, err := conn.MemberRemove(ctx, id)
		if !errhint.Same(err, rpctypes.ErrGRPCUnhealthy) {
			return err
		}
		if !wait.On(ctx, ticker) {
			return err
		}
	}
}

// markRemoved waits for a removed node to exit and marks it as removed in the layout.
func (c *Cluster) markRemoved(i int, name string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var ended error
	if m := c.members[i]; m.Running() {
		ctx, cancel := context.WithTimeout(context.Background(), exitTimeout)
		defer cancel()
		if _, err := m.ExitStatus(ctx); err != nil {
			ended = errors.Join(fmt.Errorf("%s was removed but did not exit within %v, "+
				"so it was stopped", name, exitTimeout), stop(m))
		}
	}
	next := *c.layout.Load()
	next.Nodes = slices.Clone(next.Nodes)
	next.Nodes[i].Removed = true
	if err := next.write(c.dir); err != nil {
		return errors.Join(ended, fmt.Errorf("failed to record the removal of %s: %w", name, err))
	}
	c.layout.Store(&next)
	return ended
}
