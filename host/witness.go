package host

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/replica"
)

// WitnessProvider accesses the locations of witness records. Use witness.Provider of package
// replica/witness, which supports shared directories and S3. It is not the default, so that a
// program without a witness links no S3 client.
type WitnessProvider = witnessctl.Provider

// WitnessStatus is a member's view of its group's witness. State is healthy, unreachable,
// unwritable, missing, invalid or unknown for a witness that votes, and otherwise pending,
// suspended or removed. Problem is empty only if it is healthy, suspended or removed. The other
// fields are those of replica.WitnessStatus.
type WitnessStatus = witnessctl.Status

// ErrWitnessRejected is returned, wrapped, for a change of the witness that was not made.
var ErrWitnessRejected = witnessctl.ErrRejected

// AddWitnessFlag sets WitnessProvider and defines --witness, which sets Witness.
func (c *Config) AddWitnessFlag(fs *flag.FlagSet, provider WitnessProvider) {
	c.WitnessProvider = provider
	fs.Func("witness", "`location` of a witness that breaks ties between two or four voters: a "+
		"shared directory or s3://BUCKET/PREFIX", locationFlag(&c.Witness))
}

func (c *Config) resolveWitness() (err error) {
	if c.Witness == "" {
		return nil
	}
	if c.WitnessProvider == nil {
		return errors.New(
			"host: Config.Witness requires Config.WitnessProvider: set it to witness.Provider{}")
	}
	if c.Witness, err = c.WitnessProvider.Resolve(c.Witness); err != nil {
		return fmt.Errorf("--witness: %w", err)
	}
	return nil
}

// Witness returns this member's view of the witness. ok is false if the group has none and this
// member requests none.
func (m *Member) Witness() (status WitnessStatus, ok bool) {
	if m.replicaOrNil() == nil {
		return status, false
	}
	return m.witness.Status()
}

// AddWitness tests a location and adds a witness in it. The group must have two or four voters, all
// of them running and with a Config.WitnessProvider. It can be called on any member. Like the
// other changes of the witness, it waits for at most a minute.
func (m *Member) AddWitness(ctx context.Context, location string) error {
	return m.changeWitness(ctx, witnessctl.Add, location)
}

// ReplaceWitness replaces the witness with a new one. The old witness need not be available.
func (m *Member) ReplaceWitness(ctx context.Context, location string) error {
	return m.changeWitness(ctx, witnessctl.Replace, location)
}

// RemoveWitness removes the witness. Config.Witness does not add it again.
func (m *Member) RemoveWitness(ctx context.Context) error {
	return m.changeWitness(ctx, witnessctl.Remove, "")
}

func (m *Member) changeWitness(ctx context.Context, a witnessctl.Action, location string) error {
	if _, err := m.awaitGroup(ctx); err != nil {
		return err
	}
	_, err := m.witness.Change(ctx, a, location)
	return err
}

// witnessGroup adapts a Member to witnessctl.Group.
type witnessGroup struct{ m *Member }

func (m *Member) newWitnessController() *witnessctl.Controller {
	return witnessctl.New(witnessctl.Config{
		Cluster: m.identity.Cluster, Self: m.id, Group: witnessGroup{m},
		Provider: m.cfg.WitnessProvider, Location: m.cfg.Witness, Logger: m.cfg.Logger,
	})
}

func (g witnessGroup) State() witnessctl.State {
	// The position is read first: a newer table then fails the precondition of a change.
	pos, records := g.m.state.Position(), g.m.state.Host()
	return witnessctl.State{
		Config: pos.Config, ConfigIndex: pos.ConfigIndex, Setting: records.Members().Witness,
		Supported: records.Versions().Level >= 1,
	}
}

func (g witnessGroup) Replica() *replica.Member { return g.m.replicaOrNil() }

func (g witnessGroup) Context(base []byte, s witnessctl.Setting) []byte {
	change := hoststate.MemberChange{Witness: &s}
	_ = json.Unmarshal(base, &change) // fails only if base is empty
	out, _ := json.Marshal(change)    // cannot fail
	return out
}

func (g witnessGroup) Peer(id MemberID) (string, grpc.ClientConnInterface, error) {
	conn, err := g.m.transport.Conn(id)
	return g.m.state.Members().NameOf(id), conn, err
}

// witnessCollector exports the status of the witness, if there is one.
type witnessCollector struct{ m *Member }

func (witnessCollector) Describe(to chan<- *prometheus.Desc) {
	for _, metric := range (WitnessStatus{}).Metrics() {
		to <- prometheus.NewDesc(metric.Name, metric.Help, nil, nil)
	}
}

func (c witnessCollector) Collect(to chan<- prometheus.Metric) {
	status, ok := c.m.Witness()
	if !ok {
		return
	}
	for _, metric := range status.Metrics() {
		kind := prometheus.GaugeValue
		if metric.Counter {
			kind = prometheus.CounterValue
		}
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc(metric.Name, metric.Help, nil, nil),
			kind, metric.Value)
	}
}
