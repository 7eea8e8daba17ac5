package takeover

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

var migrations = flag.Int("migrations", 6, "number of differential migrations, from -seed on")

// TestDifferential sends random requests to etcd and kills it. Then etcd recovers one copy of
// the data directories and Kvorum migrates another. Both must serve the same state.
func TestDifferential(t *testing.T) {
	harness.Program(t, "kvorum") // build it before the timeouts begin
	for n := *seed; n < *seed+uint64(*migrations); n++ {
		t.Run(fmt.Sprint("seed=", n), func(t *testing.T) {
			t.Parallel()
			newMigration(t, n, 5+int(n%3)).run()
		})
	}
}

// migration is one run of TestDifferential.
type migration struct {
	*harness.Cluster
	ctx     context.Context
	rng     *rand.Rand
	minor   int    // of etcd 3
	version string // as etcd reports it
	// stopped is a member that lags behind.
	stopped *harness.Member
	// rewinds is set if the databases are replaced with earlier copies after the kill, as if
	// etcd had not committed them since. That makes the part of the log to replay long.
	rewinds bool
}

func newMigration(t *testing.T, seed uint64, minor int) *migration {
	etcd := harness.Program(t, fmt.Sprint("3.", minor))
	ctx, cancel := context.WithTimeout(t.Context(), 2*stepMax)
	t.Cleanup(cancel)
	m := &migration{ctx: ctx, rng: rand.New(rand.NewPCG(seed, 1)), minor: minor}
	size, snapshots := pick(m.rng, 1, 1, 1, 3), pick(m.rng, 7, 30, 10000, 10000, 10000)
	m.rewinds = snapshots == 10000
	heartbeat := 20 * size
	m.Cluster = harness.NewCluster(t, harness.Config{
		Size: size, Program: []string{etcd}, MayExit: true,
		Flags: []string{
			"--initial-cluster-token=t",
			"--bcrypt-cost=4", "--strict-reconfig-check=false", "--unsafe-no-fsync",
			fmt.Sprint("--snapshot-count=", snapshots),
			fmt.Sprint("--heartbeat-interval=", heartbeat),
			fmt.Sprint("--election-timeout=", 10*heartbeat),
		},
	})
	return m
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func (m *migration) run() {
	t := m.T
	m.start("--backend-batch-interval="+pick(m.rng, "100ms", "1h"),
		fmt.Sprint("--quota-backend-bytes=", quotaBytes))
	traffic := newTraffic(m)
	steps := 40 + m.rng.IntN(160)
	copyAt := map[*harness.Member]int{}
	for _, member := range m.Members {
		copyAt[member] = m.rng.IntN(steps)
	}
	for step := range steps {
		for member, at := range copyAt {
			if m.rewinds && at == step && member.Running() {
				m.saveDatabase(member)
			}
		}
		traffic.step()
	}
	traffic.finish(func() { m.Kill(m.Created...) })
	for _, member := range m.Members {
		if err := os.Rename(member.Dir+".db", database(member)); !errors.Is(err, fs.ErrNotExist) {
			must(t, err)
		}
		must(t, copyTree(member.Dir, member.Dir+".copy"))
	}

	m.start()
	want := m.observe()[0]
	m.Kill(m.Created...)

	for _, member := range m.Members {
		must(t, os.Rename(member.Dir, member.Dir+".recovered"))
		must(t, copyTree(member.Dir+".copy", member.Dir))
		useKvorum(member)
	}
	neededVersion := m.startKvorum()
	for i, got := range m.observe() {
		for part := range want {
			if got[part] != want[part] {
				t.Errorf("%s of member %s: %s", part, m.Members[i].Name,
					firstDifference(got[part], want[part]))
			}
		}
	}
	t.Logf("etcd %s, %d members, %d requests, %d failed, rewound %t, version required %t",
		m.version, len(m.Members), traffic.sent, traffic.failed, m.rewinds, neededVersion)
}

// start starts all members and waits until they serve.
func (m *migration) start(flags ...string) {
	for _, member := range m.Members {
		must(m.T, member.Start(flags...))
	}
	for _, member := range m.Members {
		must(m.T, member.Ready(m.ctx))
	}
}

// startKvorum is start for an operator who gives etcd's exact version only to the members
// that request it. It reports whether one did.
func (m *migration) startKvorum() bool {
	const variable = "KVORUM_ETCD_VERSION"
	results := make(chan error, len(m.Members))
	for _, member := range m.Members {
		must(m.T, member.Start())
		go func() {
			err := member.Ready(m.ctx)
			if err != nil && strings.Contains(member.LogTail(), variable) {
				<-member.Done()
				member.Env = []string{variable + "=" + m.version}
				if err = member.Start(); err == nil {
					err = member.Ready(m.ctx)
				}
			}
			results <- err
		}()
	}
	var err error
	for range m.Members {
		err = errors.Join(err, <-results)
	}
	must(m.T, err)
	return slices.ContainsFunc(m.Members, func(m *harness.Member) bool { return m.Env != nil })
}

func database(m *harness.Member) string { return filepath.Join(m.Dir, "member", "snap", "db") }

// saveDatabase copies the database of a running member, as a crash would leave it.
func (m *migration) saveDatabase(member *harness.Member) {
	must(m.T, member.Pause())
	must(m.T, copyFile(database(member), member.Dir+".db"))
	must(m.T, member.Resume())
}

func copyTree(from, to string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return os.Mkdir(filepath.Join(to, path), 0o700)
		}
		return copyFile(filepath.Join(from, path), filepath.Join(to, path))
	})
}

// copyFile copies a file. The preallocated space at the end of a log file becomes a hole.
func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	var data []byte
	block, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
	for isLog := filepath.Base(filepath.Dir(from)) == "wal"; ; {
		n, err := in.Read(block)
		if errors.Is(err, io.EOF) || err == nil && isLog && bytes.Equal(block, zeros) {
			return errors.Join(os.WriteFile(to, data, 0o600), os.Truncate(to, info.Size()))
		} else if err != nil {
			return err
		}
		data = append(data, block[:n]...)
	}
}

func firstDifference(got, want string) string {
	gotLines, wantLines := strings.Split(got, "\n"), strings.Split(want, "\n")
	i := 0
	for i < min(len(gotLines), len(wantLines))-1 && gotLines[i] == wantLines[i] {
		i++
	}
	return fmt.Sprintf("line %d is\n%.300s\nand etcd recovers\n%.300s", i+1, gotLines[i],
		wantLines[i])
}
