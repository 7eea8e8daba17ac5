package rolling

import (
	"flag"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
)

var (
	all        = flag.Bool("all", false, "run every case instead of a sample")
	migrations = flag.Int("migrations", 1, "number of seeded migrations")
	seed       = flag.Uint64("seed", 2, "seed of the first migration")
	bounds     = flag.Bool("bounds", false, "fail if writes pause for two election timeouts")
	baseline   = flag.Bool("baseline", false, "replace etcd with etcd instead of Kvorum")
	stepMax    = flag.Duration("step", 90*time.Second, "timeout for every wait")
)

const (
	// electionTimeout is the default of etcd and Kvorum.
	electionTimeout = time.Second
	password        = "secret"
)

var versions = []string{"3.5", "3.6", "3.7"}

// forVersions runs a test in parallel for each version of etcd, or without -all only for sample.
func forVersions(t *testing.T, sample string, test func(t *testing.T, version string)) {
	if sample == "" && !*all {
		t.Skip("runs only with -all")
	}
	t.Parallel()
	for _, version := range versions {
		if *all || version == sample {
			t.Run(version, func(t *testing.T) {
				t.Parallel()
				test(t, version)
			})
		}
	}
}

var must = harness.Must
