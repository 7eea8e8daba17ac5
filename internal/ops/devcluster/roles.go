package devcluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// The roles that stand for a node in a Request.
const (
	leaderRole   = "leader"
	followerRole = "follower"
)

func isRole(name string) bool { return name == leaderRole || name == followerRole }

// roleTimeout limits the wait for the end of an election.
const roleTimeout = 10 * time.Second

// resolveRoles replaces each role in req with the name of a running node. A repeated role selects
// another node.
func (c *Cluster) resolveRoles(ctx context.Context, req *Request) error {
	ctx, cancel := context.WithTimeout(ctx, roleTimeout)
	defer cancel()
	for _, names := range [][]string{req.Nodes, req.From} {
		for i, role := range names {
			if !isRole(role) {
				continue
			}
			if req.Action == "start" || req.Action == "resume" {
				return usage.Errorf("only a running node is a %s: specify a name, or all", role)
			}
			var taken []string
			for _, name := range slices.Concat(req.Nodes, req.From) {
				taken = append(taken, name, nodePrefix+name)
			}
			name, err := c.awaitRole(ctx, role, taken)
			if err != nil {
				return err
			}
			names[i] = name
		}
	}
	return nil
}

func (c *Cluster) awaitRole(ctx context.Context, role string, taken []string) (string, error) {
	for {
		reports, err := c.exchange(ctx)
		if name := withRole(reports, role, taken); err == nil && name != "" {
			return name, nil
		}
		select {
		case <-time.After(readyInterval):
		case <-ctx.Done():
			return "", fmt.Errorf("found no %s among the running nodes: check them with "+
				"\"kvorum status\", or specify a name", role)
		}
	}
}

// withRole returns the node that has the role in the latest term, or "". A deposed leader may not
// know yet that its term is over.
func withRole(reports map[string]Report, role string, taken []string) (found string) {
	for _, name := range slices.Sorted(maps.Keys(reports)) {
		r := reports[name]
		isFree := role == leaderRole || !slices.Contains(taken, name)
		if r.Role == role && isFree && (found == "" || r.Term > reports[found].Term) {
			found = name
		}
	}
	return found
}
