package elector

import (
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Flags holds the flags shared by "kvorum elector" and kvorum-elector. The first six are compatible
// with Kubernetes' old leader-elector.
type Flags struct {
	Election, ID, Namespace string
	TTL                     time.Duration
	HTTP                    string
	// Kubernetes stores the election in Kubernetes. Setting Kubeconfig, Lock or Label implies it.
	Kubernetes              bool
	Kubeconfig, Lock, Label string

	Priority       int
	Health         string
	HealthEvery    time.Duration
	HealthFailures int
}

// Add registers the flags.
func (f *Flags) Add(to *pflag.FlagSet) {
	host, _ := os.Hostname()
	to.StringVar(&f.Election, "election", "", "`name` of the election, shared by all instances")
	to.StringVar(&f.ID, "id", host, "unique `name` of this instance")
	to.StringVar(&f.Namespace, "election-namespace", "default",
		"namespace that separates elections with the same name; "+
			"in Kubernetes, the Kubernetes namespace")
	to.DurationVar(&f.TTL, "ttl", 10*time.Second,
		"how long an unresponsive leader keeps its leadership before another instance takes over")
	to.StringVar(&f.HTTP, "http", "", "`address` on which to serve the current leader over HTTP, "+
		"such as 127.0.0.1:4040 (disabled by default)")
	to.BoolVar(&f.Kubernetes, "use-cluster-credentials", false,
		"store the election in the Kubernetes cluster that this process runs in")
	to.StringVar(&f.Kubeconfig, "kubeconfig", "", "kubeconfig `file` of the Kubernetes cluster "+
		"that stores the election, if this process runs outside it (also KUBECONFIG)")
	flagcheck.MarkPath(to, "kubeconfig")
	to.StringVar(&f.Lock, "lock", leases, "Kubernetes resource that stores the election: "+
		"`leases`, or endpoints to share an election "+
		"with the old leader-elector during a migration")
	to.StringVar(&f.Label, "label", "", "Kubernetes label (`NAME=VALUE`) to set on the leader's "+
		"pod only, so that a Service can select it")
	to.IntVar(&f.Priority, "priority", 0,
		"election priority; a leader yields to an instance with a higher value")
	to.StringVar(&f.Health, "health", "", "health check that must pass for this instance to "+
		"lead: a `URL` that returns 2xx, or a shell command that succeeds")
	to.DurationVar(&f.HealthEvery, "health-interval", 2*time.Second,
		"interval between health checks, and the timeout of each check")
	to.IntVar(&f.HealthFailures, "health-failures", 3, "number of consecutive failed health "+
		"checks after which the leader resigns; with 1, a single slow response causes a failover")
}

// leases is the default Kubernetes resource for elections.
const leases = "leases"

// InKubernetes reports whether any flag selects Kubernetes as the backend.
func (f *Flags) InKubernetes() bool {
	return f.Kubernetes || f.Kubeconfig != "" || f.Lock != leases || f.Label != ""
}

// Check returns a usage.Error if the flags are invalid.
func (f *Flags) Check() error {
	switch {
	case f.Election == "":
		return usage.Errorf(
			"--election must not be empty: specify the name that all instances share")
	case f.ID == "":
		return usage.Errorf("--id must not be empty: specify a unique name for this instance")
	case strings.Contains(f.Namespace, "/") || f.Namespace == "":
		return usage.Errorf("--election-namespace %q: expected a name without slashes", f.Namespace)
	case f.TTL < time.Second || f.TTL%time.Second != 0:
		return usage.Errorf("--ttl %v: expected whole seconds, such as 10s", f.TTL)
	case f.HealthEvery <= 0:
		return usage.Errorf("--health-interval %v: expected a positive duration, such as 2s",
			f.HealthEvery)
	case f.HealthFailures < 1:
		return usage.Errorf("--health-failures %d: must be at least 1", f.HealthFailures)
	}
	if f.HTTP != "" {
		if _, _, err := net.SplitHostPort(f.HTTP); err != nil {
			return usage.Errorf("--http %q: expected host:port, such as 127.0.0.1:4040", f.HTTP)
		}
	}
	return nil
}
