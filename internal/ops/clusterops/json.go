package clusterops

import (
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
)

// Cluster is a logical cluster in the output of -o json. IDs are hexadecimal.
type Cluster struct {
	Name              string    `json:"name"`
	ID                string    `json:"id"`
	State             string    `json:"state"`
	Port              uint32    `json:"port"`
	Endpoints         []string  `json:"endpoints,omitempty"`
	ServerNames       []string  `json:"server_names,omitempty"`
	ClientNames       []string  `json:"client_names,omitempty"`
	CompactionSeconds int64     `json:"auto_compaction_seconds,omitempty"`
	Machines          []string  `json:"machines"`
	Members           []Member  `json:"members,omitempty"`
	Problems          []string  `json:"problems,omitempty"`
	Archive           string    `json:"archive,omitempty"`
	KeptUntil         time.Time `json:"kept_until,omitzero"`
	Autopilot         bool      `json:"autopilot,omitempty"`
	Open              bool      `json:"open,omitempty"`

	Findings health.Findings `json:"findings,omitempty"`
}

// Member is an element of Cluster.Members.
type Member struct {
	Machine    string `json:"machine"`
	ID         string `json:"id"`
	Role       string `json:"role"`
	Term       uint64 `json:"term"`
	Applied    uint64 `json:"applied_index"`
	Revision   int64  `json:"revision"`
	SizeBytes  int64  `json:"db_size_bytes"`
	QuotaBytes int64  `json:"quota_bytes"`
	DataDir    string `json:"data_dir,omitempty"`
}

// Machine is a machine in the output of -o json.
type Machine struct {
	Name     string   `json:"name"`
	Zone     string   `json:"zone,omitempty"`
	Learner  bool     `json:"learner"`
	Drained  bool     `json:"drained"`
	Clusters uint32   `json:"clusters"`
	Leaders  uint32   `json:"leaders"`
	Problems []string `json:"problems,omitempty"`

	Left *clusterspb.MachineCapacity `json:"left,omitempty"`
}

// JSON converts a cluster.
func JSON(c *clusterspb.LogicalCluster) Cluster {
	s := c.Settings
	out := Cluster{
		Name: s.Name, ID: id(c.Id), State: c.State, Port: s.Port, Endpoints: c.Endpoints,
		ServerNames: s.ServerNames, ClientNames: s.ClientNames, Machines: c.Machines,
		CompactionSeconds: s.CompactionSeconds, Problems: c.Problems, Archive: c.Archive,
		KeptUntil: keptUntil(c), Findings: health.Attached(c).Findings, Autopilot: s.Autopilot,
		Open: c.Open,
	}
	for _, m := range c.Members {
		out.Members = append(out.Members, Member{
			m.Machine, id(m.Id), m.Role, m.Term, m.AppliedIndex, m.Revision, m.SizeBytes,
			m.QuotaBytes, m.DataDir,
		})
	}
	return out
}

// JSONList converts clusters. The result is not nil.
func JSONList(clusters []*clusterspb.LogicalCluster) []Cluster {
	out := []Cluster{}
	for _, c := range clusters {
		out = append(out, JSON(c))
	}
	return out
}

// JSONMachines converts machines. The result is not nil.
func JSONMachines(machines []*clusterspb.ClusterMachine) []Machine {
	out := []Machine{}
	for _, m := range machines {
		out = append(out, Machine{
			m.Name, m.Zone, m.Learner, m.Drained, m.Members, m.Leaders, m.Problems, m.Capacity,
		})
	}
	return out
}
