package clusterops

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// firstPoll and maxPoll bound the delay between two requests of a Waiter.
	firstPoll, maxPoll = 50 * time.Millisecond, time.Second
	// lineInterval is the time between two lines of progress if the output is not a terminal.
	lineInterval = 10 * time.Second
)

// Waiter shows the progress of changes that the machines make in the background.
type Waiter struct {
	Client *client.Client
	// Timeout limits each request. One that fails is repeated. It also limits how long Drain and
	// Available wait for a leader.
	Timeout time.Duration
	Out     io.Writer
}

// Move waits until a cluster has members on exactly the machines in c.
func (w Waiter) Move(
	ctx context.Context, c *clusterspb.LogicalCluster,
) (*clusterspb.LogicalCluster, error) {
	want := c.Machines
	err := w.poll(ctx, id(c.Id), func(resp *clusterspb.ClusterListResponse) (string, error) {
		c = resp.Clusters[0]
		if isDeleted(c) || !slices.Equal(c.Machines, want) {
			return "", progname.Errorf("another command has moved or deleted the cluster: see " +
				"\"kvorum cluster list --deleted\"")
		}
		if settled(c) {
			return "", nil
		}
		return describeMove(c), nil
	})
	return c, err
}

// Available waits until a cluster has a leader.
func (w Waiter) Available(
	ctx context.Context, c *clusterspb.LogicalCluster,
) (*clusterspb.LogicalCluster, error) {
	began := time.Now()
	err := w.poll(ctx, id(c.Id), func(resp *clusterspb.ClusterListResponse) (string, error) {
		switch c = resp.Clusters[0]; {
		case hasLeader(c):
			return "", nil
		case time.Since(began) > w.Timeout:
			return "", noLeader(c)
		}
		return "waiting for a leader", nil
	})
	return c, err
}

func isDeleted(c *clusterspb.LogicalCluster) bool { return c.State == clusterspb.StateDeleted }

func hasLeader(c *clusterspb.LogicalCluster) bool { return leaderOf(c) != nil }

func hasFinding(c *clusterspb.LogicalCluster, code health.Code) bool {
	return slices.ContainsFunc(health.Attached(c).Findings,
		func(f health.Finding) bool { return f.Code == code })
}

// canMove reports whether a drain should keep waiting for a cluster.
func canMove(c *clusterspb.LogicalCluster) bool {
	isDown := func(machine string) bool {
		return !slices.ContainsFunc(c.Members,
			func(m *clusterspb.LogicalMember) bool { return m.Machine == machine })
	}
	blocked := hasFinding(c, health.CopyFailing) || slices.ContainsFunc(c.Machines, isDown)
	return hasLeader(c) && (!isDeleted(c) || !blocked)
}

func noLeader(c *clusterspb.LogicalCluster) error {
	return usage.Unavailable(
		progname.Errorf("logical cluster %s has no leader: check \"kvorum cluster status %[1]s\", "+
			"and start its machines (%s) or, if their data is lost, run \"kvorum recover --all\"",
			c.Settings.Name, strings.Join(c.Machines, ", ")))
}

// settled reports whether the leader sees the cluster on its machines, and no old member runs.
func settled(c *clusterspb.LogicalCluster) bool {
	moving := c.State == clusterspb.StateMoving || hasFinding(c, health.Changing)
	return leaderOf(c).GetSettled() && !moving &&
		!slices.ContainsFunc(c.Members, func(m *clusterspb.LogicalMember) bool {
			return m.Id != 0 && (!m.Settled || !slices.Contains(c.Machines, m.Machine))
		})
}

func describeMove(c *clusterspb.LogicalCluster) string {
	switch {
	case hasLeader(c):
	case isDeleted(c):
		return "starting the deleted cluster to move its data"
	default:
		return noLeader(c).Error()
	}
	parts := []string{c.State}
	for _, m := range c.Members {
		switch {
		case !slices.Contains(c.Machines, m.Machine):
			parts = append(parts, m.Machine+" is leaving")
		case m.Role == "learner" || m.Id == 0:
			parts = append(parts, fmt.Sprintf("%s is catching up (%s of %s)", m.Machine,
				terminal.Size(m.SizeBytes), terminal.Size(leaderOf(c).GetSizeBytes())))
		}
	}
	if isDeleted(c) { // it has only warnings, which are not among the problems
		for _, f := range health.Attached(c).Findings {
			parts = append(parts, f.Message)
		}
	}
	return textutil.OneLine(strings.Join(append(parts, c.Problems...), "; "))
}

// Drain waits until no cluster has a member on a machine. A machine that is down does not report
// its members, so all clusters must be settled. It fails if none of the rest can move, unless all
// of those are deleted.
func (w Waiter) Drain(ctx context.Context, machine string) error {
	waited := false
	var stuck time.Time // since when; one late report of a machine proves nothing
	var last []*clusterspb.LogicalCluster
	err := w.poll(ctx, "", func(resp *clusterspb.ClusterListResponse) (string, error) {
		for _, m := range resp.Machines {
			if m.Name == machine && !m.Drained && waited {
				return "", errors.New("another command has undone the drain")
			}
		}
		last = slices.Clone(resp.Clusters)
		left := slices.DeleteFunc(resp.Clusters, func(c *clusterspb.LogicalCluster) bool {
			if isDeleted(c) {
				return !c.Evacuating
			}
			return settled(c) && !slices.Contains(c.Machines, machine)
		})
		waited = true
		if len(left) == 0 {
			return "", nil
		}
		if slices.ContainsFunc(left, canMove) {
			stuck = time.Time{}
		} else if stuck.IsZero() {
			stuck = time.Now()
		} else if time.Since(stuck) > w.Timeout {
			if left = slices.DeleteFunc(left, isDeleted); len(left) == 0 {
				return "", nil
			}
			return "", fmt.Errorf("%w; the drain then continues in the background",
				noLeader(left[0]))
		}
		return fmt.Sprintf("%s left; %s: %s", textutil.Pluralize(len(left), "logical cluster"),
			left[0].Settings.Name, describeMove(left[0])), nil
	})
	for _, c := range last {
		if err == nil && isDeleted(c) &&
			(c.Evacuating || slices.Contains(c.Machines, machine)) {
			progname.Fprintf(w.Out, "warning: the data of deleted logical cluster %s has not been "+
				"moved yet: see \"kvorum cluster status %s\"\n", c.Settings.Name, id(c.Id))
		}
	}
	return err
}

// poll lists the named cluster, or all, until check returns an error or no progress to show.
func (w Waiter) poll(
	ctx context.Context, name string,
	check func(*clusterspb.ClusterListResponse) (progress string, err error),
) error {
	line := terminal.NewProgress(w.Out)
	defer line.End()
	backoff := wait.Backoff{Min: firstPoll, Max: maxPoll}
	for printed := time.Now(); ; {
		request, cancel := context.WithTimeout(ctx, w.Timeout)
		resp, err := w.Client.ClusterList(request,
			&clusterspb.ClusterListRequest{Name: name, Deleted: true})
		cancel()
		progress := "no member responds; retrying"
		if err == nil {
			if progress, err = check(resp); progress == "" {
				return err
			}
		} else if code := status.Code(errhint.Status(err)); code == codes.NotFound ||
			code == codes.PermissionDenied {
			return err
		}
		line.Show("%s", progress)
		if !terminal.Is(w.Out) && time.Since(printed) >= lineInterval {
			fmt.Fprintln(w.Out, progress)
			printed = time.Now()
		}
		if !backoff.Wait(ctx) {
			return usage.Unavailable(
				progname.Errorf("interrupted; the change continues in the background: see " +
					"\"kvorum cluster list\""))
		}
	}
}
