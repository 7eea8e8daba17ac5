package devcluster

import (
	"fmt"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/witness"
)

const (
	// LocalWitness, as Config.Witness, selects a subdirectory of the cluster's directory.
	LocalWitness = "DIR/witness"
	// witnessNodes is the default size of a new cluster with a witness.
	witnessNodes = 2
)

// withWitness validates c.Witness and adapts the default size of a new cluster to it.
func (c Config) withWitness(isNew bool) (_ Config, err error) {
	if c.Witness == "" {
		return c, nil
	}
	if isNew && c.Nodes == 0 {
		c.Nodes = witnessNodes
	}
	if c.Nodes != 0 && !voting.IsWitnessUseful(c.Nodes) {
		return c, usage.Errorf("--witness breaks ties between 2 or 4 members, not %d: change or "+
			"omit --nodes", c.Nodes)
	}
	if c.Witness != LocalWitness {
		if c.Witness, err = (witness.Provider{}).Resolve(c.Witness); err != nil {
			return c, usage.Errorf("--witness: %w", err)
		}
	}
	return c, nil
}

// setWitness saves the witness of the cluster in dir. An empty location keeps the saved one.
func (l *layout) setWitness(dir, location string) error {
	if location == "" || location == l.Witness {
		return nil
	}
	if n := len(l.Present()); !voting.IsWitnessUseful(n) {
		return usage.Errorf("--witness breaks ties between 2 or 4 members, but the cluster in %s "+
			"has %d: start another cluster with --dir", dir, n)
	}
	l.Witness = location
	if err := l.write(dir); err != nil {
		return fmt.Errorf("failed to save the witness location: %w", err)
	}
	return nil
}

// witnessLocation returns the members' --witness, or "" if there is none.
func (l *layout) witnessLocation(dir string) string {
	if l.Witness == LocalWitness {
		return filepath.Join(dir, "witness")
	}
	return l.Witness
}

// isUpgraded reports whether a cluster has the feature level that a witness requires. A new cluster
// reaches it shortly after its first election.
func isUpgraded(s *pb.StatusResponse) bool {
	f, _ := memberspb.FeaturesOf(s)
	return f.Level >= level.Witness
}
