package logical

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// A machine is emptied at an operator's request, which the catalog records, or because its pod is
// being scaled down. That is not recorded, so a later pod with the same name receives clusters.

// drainList is the content of drainedRecord. Below level.ClusterMachines, that is only the array.
type drainList struct {
	Version  uint64   `json:"version"`
	Machines []string `json:"machines"`
}

func (d *drainList) decode(data []byte) error {
	if *d = (drainList{}); bytes.HasPrefix(data, []byte("[")) {
		return json.Unmarshal(data, &d.Machines)
	}
	return json.Unmarshal(data, d)
}

func (c *catalog) drainRecord(d drainList) any {
	if c.roster.root().Local.FeatureLevel() < level.ClusterMachines {
		return d.Machines
	}
	return d
}

func (c *catalog) hasNewerDrains() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ownDrains.Version > c.drains.Version
}

// keepDrainsLocked replaces the machine's copy of the list with the catalog's.
func (c *catalog) keepDrainsLocked() error {
	c.ownDrains = c.drains
	return c.files.saveJSON(c.files.drainsPath(), c.drains)
}

// restoreDrains writes this machine's newer list to a restored catalog. A list that most machines
// lack comes from another root, and is dropped.
func (c *catalog) restoreDrains(ctx context.Context) error {
	if !c.hasNewerDrains() {
		return nil
	}
	return c.changeRecord(ctx, func(*view) (uint64, any, error) {
		machines := c.roster.survey(ctx, statusQuery{}, nil)
		c.mu.Lock()
		defer c.mu.Unlock()
		var informed, unknown int
		for _, s := range machines {
			if s.Drains >= c.ownDrains.Version {
				informed++
			} else if s.err != nil {
				unknown++
			}
		}
		switch {
		case c.ownDrains.Version <= c.drains.Version: // the root was only catching up
		case quorum.Reached(informed, len(machines), false):
			return drainedRecord, c.drainRecord(c.ownDrains), nil
		case !quorum.Reached(informed+unknown, len(machines), false):
			c.log.Warn("keeping the catalog's drained machines; repeat any drain "+
				"that is still needed", "catalog", c.drains.Machines, "local", c.ownDrains.Machines)
			defer c.publishLocked()
			return 0, nil, c.keepDrainsLocked()
		}
		return 0, nil, nil
	})
}

// Drain implements clusterspb.ClustersServer.
func (s *service) Drain(
	ctx context.Context, req *clusterspb.ClusterDrainRequest,
) (_ *clusterspb.ClusterDrainResponse, err error) {
	end, err := s.begin(ctx, "ClusterDrain", "machine", req.Machine, "undo", req.Undo)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	if err := s.catalog.restoreDrains(ctx); err != nil {
		return nil, err
	}
	err = s.catalog.changeRecord(ctx, func(v *view) (uint64, any, error) {
		machines := s.roster.survey(ctx, statusQuery{All: true, Capacity: true}, nil)
		drained, err := planDrain(v, machines, req)
		version := v.ownDrains
		for _, m := range machines { // a list that is still undecided must not undo this request
			version = max(version, m.Drains)
		}
		return drainedRecord, s.catalog.drainRecord(drainList{version + 1, drained}), err
	})
	return &clusterspb.ClusterDrainResponse{}, err
}

// planDrain returns the drained machines after a request. It rejects a drain that could not finish.
func planDrain(
	v *view, machines []*machineStatus, req *clusterspb.ClusterDrainRequest,
) ([]string, error) {
	name := req.Machine
	drained := append([]string{}, without(v.drained, name)...)
	known := len(drained) < len(v.drained) ||
		slices.ContainsFunc(machines, func(s *machineStatus) bool { return s.name == name }) ||
		slices.ContainsFunc(v.sorted, func(e *Entry) bool {
			return e.Phase != purged && slices.Contains(append(e.holders(), e.Lost...), name)
		})
	if !known {
		return nil, invalid("machine %.80q is not a member of the root: run \"kvorum cluster "+
			"machines\" to see the names", name)
	}
	if req.Undo {
		return drained, nil
	}
	drained = append(drained, name)
	for _, e := range v.sorted {
		if !e.live() || !e.uses(name) {
			continue
		}
		p := newPlanner(v, machines, e, sizeOf(e, machines))
		p.excluded[name] = "would be drained"
		to, err := p.choose(without(e.Machines, drained...), len(e.Machines))
		if err != nil {
			return nil, rejected("logical cluster %s cannot be moved: %s", e.Name, message(err))
		}
		reserveMove(e, to, machines)
	}
	return drained, nil
}

// draining returns the names of the machines that are being emptied.
func (o *observation) draining() []string {
	names := slices.Clone(o.drained)
	for _, s := range o.machines {
		if s.Leaving {
			names = append(names, s.name)
		}
	}
	return names
}

// isHeldBy reports whether one of the machines may have data that the cluster needs.
func (e *Entry) isHeldBy(machines ...string) bool {
	return slices.ContainsFunc(machines, func(name string) bool {
		return slices.Contains(e.Machines, name) || slices.Contains(e.MovingFrom, name)
	})
}

// Leave moves all logical clusters off this machine, which a scale-down removes together with the
// others that gone selects. It starts the moves even if ctx is done, and they outlast the machine
// wherever a quorum remains. It does not wait for a cluster that fits nowhere else.
func (m *Machine) Leave(ctx context.Context, gone func(machine string) bool) error {
	m.roster.scaledDown.Store(&gone)
	for j, logged := m.newJanitor(), 0; m.HasTenants(); {
		err := j.run()
		o := m.catalog.observe(m.ctx, statusQuery{All: true, Capacity: true})
		moving, stuck := o.remainingClusters(m.name)
		if moving == 0 {
			return stuck
		}
		if moving != logged {
			logged = moving
			m.log.Info("moving logical clusters to other machines", "remaining", moving)
		}
		if !wait.For(ctx, maxPollInterval) {
			return errors.Join(fmt.Errorf("timed out moving %s",
				textutil.Pluralize(moving, "logical cluster")), stuck, err)
		}
	}
	return nil
}

// remainingClusters counts the clusters that can still be moved off a machine. stuck describes
// one that cannot.
func (o *observation) remainingClusters(machine string) (moving int, stuck error) {
	v, machines, from := o.view, o.machines, o.draining()
	// A machine that does not respond may be restarting.
	certain := !slices.ContainsFunc(machines, func(s *machineStatus) bool {
		return s.err != nil && !s.Leaving
	})
	for _, e := range v.sorted {
		if !e.isHeldBy(machine) || !e.runs() && !o.canVacate(e, 0, from) {
			continue
		}
		p := newPlanner(v, machines, e, sizeOf(e, machines))
		_, err := p.choose(without(e.Machines, from...), len(e.Machines))
		if err != nil && certain {
			stuck = fmt.Errorf("logical cluster %s cannot be moved: %s", e.Name, message(err))
		} else {
			moving++
		}
	}
	return moving, stuck
}
