package witness

import (
	"fmt"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	record "github.com/kvorum/kvorum/replica/witness"
)

// Attach is the member.Feature of a member that manages its cluster's witness itself.
func Attach(a *member.Assembly) (err error) {
	config := a.Cluster.WitnessConfig()
	config.Location, err = resolve(a.Config.Witness)
	if err != nil {
		return err
	}
	m := attach(a, config)
	a.Tasks = append(a.Tasks, func(tasks *supervisor.Supervisor) { tasks.Go(m.Run) })
	if config.Location != "" {
		a.Setup = m.Settle
	}
	return nil
}

// Following returns the member.Feature of a member whose witness follows that of its root. The
// caller runs witnessctl.Controller.Follow. path is the machine's --witness, or "".
func Following(model witnessctl.Model, path string) member.Feature {
	return func(a *member.Assembly) (err error) {
		config := a.Cluster.WitnessConfig()
		config.Model = model
		config.Alternative, err = resolve(path)
		if err != nil {
			return err
		}
		attach(a, config)
		return nil
	}
}

func attach(a *member.Assembly, config witnessctl.Config) *manager {
	config.Provider = record.Provider{}
	m := &manager{witnessctl.New(config), config, a.Cluster}
	a.Cluster.Witness, a.Cluster.WitnessChanges = m.Controller, m.serveChange
	a.Monitor.Witness = m
	a.BeforeForcing, a.AfterForcing = m.fenceFirst, m.fence
	return m
}

func resolve(location string) (string, error) {
	if location == "" {
		return "", nil
	}
	resolved, err := record.Provider{}.Resolve(location)
	if err != nil {
		return "", fmt.Errorf("witness: %w", err)
	}
	return resolved, nil
}
