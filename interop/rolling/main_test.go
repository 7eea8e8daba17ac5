package rolling

import (
	"context"
	"flag"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/interop/programs"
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

// built maps the name of a program to a function that builds it once.
var built sync.Map

// program returns the executable of "kvorum", "etcdutl" or an etcd version.
func program(t *testing.T, name string) string {
	t.Helper()
	build, _ := built.LoadOrStore(name, sync.OnceValues(func() (string, error) {
		repo, err := programs.FindRepo()
		if err != nil {
			return "", err
		}
		b := programs.Builder{Repo: repo, Out: filepath.Join(repo, "interop", ".build")}
		return map[string]func(context.Context) (string, error){
			"kvorum": b.Kvorum, "3.5": b.Etcd35, "3.6": b.Etcd36, "3.7": b.Etcd,
			"etcdutl": b.Etcdutl,
		}[name](context.Background())
	}))
	path, err := build.(func() (string, error))()
	must(t, err)
	return path
}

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

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// until repeats an attempt until it succeeds.
func (c *cluster) until(what string, attempt func(context.Context) error) {
	c.t.Helper()
	step, cancel := context.WithTimeout(c.ctx, *stepMax)
	defer cancel()
	for {
		ctx, cancel := context.WithTimeout(step, *stepMax/10)
		err := attempt(ctx)
		cancel()
		if err == nil {
			return
		}
		if !retry.For(step, 50*time.Millisecond) {
			c.t.Fatalf("gave up waiting until %s: %v (%v)", what, err, context.Cause(step))
		}
	}
}
