package runner

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/hammer/workload"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Machine describes the machine on which hammer ran.
type Machine struct {
	Version    string `json:"version"`
	System     string `json:"system"`
	Processor  string `json:"processor,omitempty"`
	Processors int    `json:"processors"`
	// MemoryBytes is the total memory, and NetworkBytes the speed of the fastest network interface
	// in bytes per second. Each is 0 if the system does not report it.
	MemoryBytes  int64 `json:"memory_bytes,omitempty"`
	NetworkBytes int64 `json:"network_bytes_per_second,omitempty"`
}

func thisMachine(version string) Machine {
	return Machine{
		Version: version, System: runtime.GOOS + "/" + runtime.GOARCH,
		Processor: CPUModel(), Processors: runtime.NumCPU(),
		MemoryBytes: MemoryBytes(), NetworkBytes: network(),
	}
}

// network returns the speed of the fastest network interface in bytes per second. Virtual
// interfaces report no speed.
func network() (fastest int64) {
	paths, _ := filepath.Glob("/sys/class/net/*/speed") // the pattern is valid
	for _, path := range paths {
		text, _ := os.ReadFile(path) // fails for an interface that is down
		megabits, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
		fastest = max(fastest, megabits*1e6/8)
	}
	return fastest
}

// Member describes a member before the load started.
type Member struct {
	Endpoint string `json:"endpoint"`
	// Name is the member's name, which faults also use.
	Name    string `json:"name,omitempty"`
	ID      string `json:"id,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	// Version is the etcd API version. Kvorum is the Kvorum version, or "" for an etcd member.
	Version string `json:"version,omitempty"`
	Kvorum  string `json:"kvorum_version,omitempty"`
	Leader  bool   `json:"leader"`
	// Here is true if the member runs on hammer's machine.
	Here bool `json:"here"`
	// Flags are the member's command-line flags, if it exposes them.
	Flags []string `json:"flags,omitempty"`
	// Error is set if the member did not respond.
	Error string `json:"error,omitempty"`

	term uint64 // Raft term
}

// members queries the identity of each endpoint. It fails if none responds.
func (s target) members(ctx context.Context) (members []Member, err error) {
	clusters, last := map[string][]string{}, error(nil)
	for _, e := range s.endpoints {
		m, err := s.member(ctx, e)
		if err != nil {
			m.Error, last = err.Error(), err
		} else {
			clusters[m.Cluster] = append(clusters[m.Cluster], e)
		}
		members = append(members, m)
	}
	if len(clusters) == 0 {
		return nil, last
	}
	s.before.clusters = clusters
	if err := s.checkREST(ctx); err != nil {
		return nil, err
	}
	if !s.flags.work.Verify {
		return members, differentClusters(members)
	}
	return members, nil
}

// checkREST rejects --rest early if an endpoint does not serve the REST API.
func (s target) checkREST(ctx context.Context) error {
	if !s.flags.rest {
		return nil
	}
	config, err := s.flags.Config(s.endpoints)
	if err != nil {
		return err
	}
	rest := workload.NewREST(config, 1)
	defer rest.Close()
	ctx, cancel := context.WithTimeout(ctx, s.flags.Timeout)
	defer cancel()
	return rest.Check(ctx)
}

func (s target) member(ctx context.Context, endpoint string) (Member, error) {
	m := Member{Endpoint: endpoint, Name: s.names[endpoint], Here: isLocal(endpoint)}
	conn, err := s.flags.ClientOf([]string{endpoint})
	if err != nil {
		return m, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, s.flags.Timeout)
	defer cancel()
	resp, err := conn.Status(ctx)
	if err != nil {
		return m, err
	}
	m.ID = fmt.Sprintf("%x", resp.Header.GetMemberId())
	m.Cluster = fmt.Sprintf("%x", resp.Header.GetClusterId())
	m.Version, m.Kvorum = resp.Version, memberspb.VersionOf(resp)
	m.term = resp.RaftTerm
	m.Leader = resp.Leader != 0 && resp.Leader == resp.Header.GetMemberId()
	if list, err := conn.MemberList(ctx, false); err == nil && m.Name == "" {
		for _, one := range list.Members {
			if one.ID == resp.Header.GetMemberId() {
				m.Name = one.Name
			}
		}
	}
	if config, err := s.flags.Config([]string{endpoint}); err == nil {
		m.Flags = GaugeFlags(ctx, endpoint, config.TLS)
	}
	return m, nil
}

// isLocal reports whether an endpoint has an address of this machine.
func isLocal(endpoint string) bool {
	if _, address, found := strings.Cut(endpoint, "://"); found {
		endpoint = address
	}
	host, _, err := net.SplitHostPort(strings.TrimSuffix(endpoint, "/"))
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	if host == "localhost" || ip.IsLoopback() {
		return true
	}
	own, _ := net.InterfaceAddrs() // on an error, treat the endpoint as remote
	return ip != nil && slices.ContainsFunc(own, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip)
	})
}

// namesOf maps endpoints to member names. It omits names that are not unique.
func namesOf(members []Member) map[string]string {
	names, times := map[string]string{}, map[string]int{}
	for _, m := range members {
		times[m.Name]++
	}
	for _, m := range members {
		if times[m.Name] == 1 {
			names[m.Endpoint] = m.Name
		}
	}
	return names
}

// differentClusters returns an error if the members belong to more than one cluster.
func differentClusters(members []Member) error {
	first := members[0]
	for _, m := range members {
		if first.Cluster == "" {
			first = m
		}
		if m.Cluster != "" && m.Cluster != first.Cluster {
			return usage.Errorf("%s belongs to cluster %s, but %s belongs to cluster %s: specify "+
				"the endpoints of a single cluster (or use --verify to see the resulting "+
				"violations)", first.Endpoint,
				first.Cluster, m.Endpoint, m.Cluster)
		}
	}
	return nil
}
