package logical

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// observation is the input of the decisions that concern several machines. Its methods do no I/O,
// and do not read the clock.
type observation struct {
	*view
	machines []*machineStatus
	// successors is the result of successorNames.
	successors map[string]string
	// upgraded is set at level.ClusterSettings, and witness if the root has a witness.
	upgraded, witness bool
	now               time.Time
}

// observe surveys all machines. No response is older than the view.
func (c *catalog) observe(ctx context.Context, q statusQuery) *observation {
	o := c.observed(nil)
	o.machines = c.roster.survey(ctx, q, nil)
	o.now = time.Now()
	return o
}

// observed is like observe for an earlier survey.
func (c *catalog) observed(machines []*machineStatus) *observation {
	return &observation{
		view: c.view(), machines: machines, successors: successorNames(c.roster.rootMembers()),
		upgraded: c.roster.atSettingsLevel(), witness: c.roster.hasWitness(), now: time.Now(),
	}
}

// unlisted returns the names that a survey lacks, because they are not members of the root.
func unlisted(names []string, machines []*machineStatus) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.ContainsFunc(machines, func(s *machineStatus) bool { return s.name == name })
	})
}

// disconnectedTimeout limits the query of a machine to which the root's member is not connected.
// Such a machine responds only if it has just started.
const disconnectedTimeout = 200 * time.Millisecond

// survey queries the named machines, or all of them if names is nil, and returns their responses
// sorted by name. It needs no quorum.
func (r *roster) survey(ctx context.Context, q statusQuery, names []string) []*machineStatus {
	root := r.root()
	var all []*machineStatus
	var wg sync.WaitGroup
	rows := root.Local.Members()
	for _, row := range rows {
		if !isMachine(rows, row) || names != nil && !slices.Contains(names, row.Name) {
			continue
		}
		s := &machineStatus{id: row.ID, name: row.Name, learner: row.IsLearner}
		_, s.outgoing = successor(rows, row)
		all = append(all, s)
		wg.Go(func() {
			ctx := ctx
			if row.ID != root.Local.ID() && !root.Local.Connected(row.ID) {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, disconnectedTimeout)
				defer cancel()
			}
			var data []byte
			if data, s.err = root.Reports.Report(ctx, row.ID, statusReport,
				encode(q)); s.err == nil {
				s.err = json.Unmarshal(data, s)
			}
			s.slow = s.err != nil && root.Local.Connected(row.ID)
			s.cutOff = s.err != nil && root.Monitor.Meter.Network.Fault(row.ID) != ""
			s.Leaving = s.Leaving || r.isLeaving(row.Name)
		})
	}
	wg.Wait()
	slices.SortFunc(all, func(a, b *machineStatus) int { return strings.Compare(a.name, b.name) })
	return all
}

// await queries the machines about a cluster until a condition holds, or until the timeout. It
// returns their last responses.
func (r *roster) await(
	ctx context.Context, e *Entry, timeout time.Duration, holds func(*Entry, []*machineStatus) bool,
) (machines []*machineStatus, ok bool) {
	backoff := wait.Backoff{Min: pollInterval, Max: 4 * pollInterval}
	for giveUp := time.Now().Add(timeout); ; {
		machines = r.survey(ctx, statusQuery{Cluster: e.ID}, nil)
		ok = holds(e, machines)
		if ok || time.Now().After(giveUp) || !backoff.Wait(ctx) {
			return machines, ok
		}
	}
}

func hasSpread(e *Entry, machines []*machineStatus) bool {
	return !slices.ContainsFunc(machines, func(s *machineStatus) bool {
		return s.err == nil && s.Clusters[e.ID].Version < e.Version
	})
}
