package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/lab/harness/programs"
)

const (
	testsModule = "go.etcd.io/etcd/tests/v3"
	apiModule   = "go.etcd.io/etcd/api/v3"
	// rootModule contains the sample configuration file.
	rootModule = "go.etcd.io/etcd/v3"
	sampleFile = "etcd.conf.yml.sample"
)

// packages lists etcd's test packages that run its binaries.
var packages = []string{"common", "e2e"}

// upgradeTests matches the tests that upgrade from etcd's previous release, or mix the two. Only
// they are given that binary, because it would multiply the cases of all tests in tests/common.
var upgradeTests = regexp.MustCompile(`^Test(ReleaseUpgrade|MixVersions|ClusterUpgradeAfter)`)

// previousRelease is the name of etcd 3.6 in the bin directory.
const previousRelease = "etcd-3.6"

// test is a test function of one of the packages.
type test struct{ pkg, name string }

// result is the outcome of a test.
type result struct {
	test
	took time.Duration
	// parts lists the test and those of its subtests that finished.
	parts []part
	// log is the path of the test's output.
	log string
}

// suite is the test environment, laid out like etcd's repository:
//
//	dir/etcd.conf.yml.sample
//	dir/bin/{etcd,etcdctl,etcdutl,etcd-3.6}
//	dir/tests/fixtures          certificates and keys
//	dir/tests/{common,e2e}      the working directories
type suite struct {
	dir   string
	logs  string
	limit time.Duration
	// environment holds additional variables for the tests.
	environment []string
	// binaries maps each package to its compiled test binary.
	binaries map[string]string
}

type builder struct {
	programs.Builder
	logs string
}

// build compiles the programs and the tests. The system under test is installed as "etcd".
func (b builder) build(ctx context.Context, subject string) (*suite, error) {
	start := b.Kvorum
	switch subject {
	case "kvorum":
	case "etcd":
		start = b.Etcd
	default:
		return nil, fmt.Errorf("-subject=%s: expected kvorum or etcd", subject)
	}
	dir, err := os.MkdirTemp("", "etcdsuite-")
	if err != nil {
		return nil, err
	}
	s := &suite{dir: dir, logs: b.logs, binaries: make(map[string]string)}
	programs := map[string]func(context.Context) (string, error){
		"etcd": start, "etcdctl": b.Etcdctl, "etcdutl": b.Etcdutl, previousRelease: b.Etcd36,
	}
	if err := errors.Join(s.link(ctx, programs), s.compile(ctx, b.Builder),
		s.copyFiles(ctx, b.Builder)); err != nil {
		s.remove()
		return nil, err
	}
	return s, nil
}

func (s *suite) remove() {
	if err := os.RemoveAll(s.dir); err != nil {
		fmt.Fprintln(os.Stderr, "etcdsuite:", err)
	}
}

// link symlinks the programs into the directory that the tests expect.
func (s *suite) link(ctx context.Context, programs map[string]func(
	context.Context,
) (string, error)) error {
	bin := filepath.Join(s.dir, "bin")
	if err := os.MkdirAll(bin, 0o755); err != nil {
		return err
	}
	for name, build := range programs {
		path, err := build(ctx)
		if err != nil {
			return err
		}
		if err := os.Symlink(path, filepath.Join(bin, name)); err != nil {
			return err
		}
	}
	return nil
}

// compile builds the test packages.
func (s *suite) compile(ctx context.Context, b programs.Builder) error {
	module := filepath.Join(b.Repo, "lab")
	// The tests expect their own version from the programs, which may be a later patch release.
	version, err := goCommand(ctx, filepath.Join(module, "harness", "programs", "etcd"),
		"list", "-m", "-f={{slice .Version 1}}", apiModule)
	if err != nil {
		return err
	}
	setVersion := "-ldflags=-X=" + apiModule + "/version.Version=" + strings.TrimSpace(version)
	for _, pkg := range packages {
		work := filepath.Join(s.dir, "tests", pkg)
		if err := os.MkdirAll(work, 0o755); err != nil {
			return err
		}
		s.binaries[pkg] = filepath.Join(b.Out, "etcd-"+pkg+".test")
		if _, err := goCommand(ctx, module, "test", "-c", "-tags=e2e", setVersion,
			"-o", s.binaries[pkg], testsModule+"/"+pkg); err != nil {
			return err
		}
	}
	return nil
}

// copyFiles copies the fixtures that the tests read.
func (s *suite) copyFiles(ctx context.Context, b programs.Builder) error {
	module := filepath.Join(b.Repo, "lab")
	list, err := goCommand(ctx, module, "list", "-m", "-f={{.Version}} {{.Dir}}", testsModule)
	if err != nil {
		return err
	}
	version, dir, _ := strings.Cut(strings.TrimSpace(list), " ")
	fixtures := os.DirFS(filepath.Join(dir, "fixtures"))
	if err := os.CopyFS(filepath.Join(s.dir, "tests", "fixtures"), fixtures); err != nil {
		return err
	}
	answer, err := goCommand(ctx, module, "mod", "download", "-json", rootModule+"@"+version)
	if err != nil {
		return err
	}
	var root struct{ Dir string }
	if err := json.Unmarshal([]byte(answer), &root); err != nil {
		return fmt.Errorf("go mod download %s: %w", rootModule, err)
	}
	sample, err := os.ReadFile(filepath.Join(root.Dir, sampleFile))
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.dir, sampleFile), sample, 0o644)
}

func goCommand(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOWORK=off")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err,
			strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}

// list returns the tests of all packages.
func (s *suite) list(ctx context.Context) ([]test, error) {
	var out []test
	for _, pkg := range packages {
		cmd := exec.CommandContext(ctx, s.binaries[pkg], "-test.list=.")
		cmd.Dir = filepath.Join(s.dir, "tests", pkg)
		text, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("failed to list the tests of %s: %w", pkg, err)
		}
		for name := range strings.FieldsSeq(string(text)) {
			if strings.HasPrefix(name, "Test") {
				out = append(out, test{pkg, name})
			}
		}
	}
	return out, nil
}

// runAll runs the tests concurrently and passes each result to done. Calls to done are serialized.
func (s *suite) runAll(ctx context.Context, tests []test, parallel int, done func(result, error)) {
	var (
		workers sync.WaitGroup
		mu      sync.Mutex
		next    = make(chan test)
	)
	for range max(parallelism(parallel), 1) {
		workers.Go(func() {
			for t := range next {
				r, err := s.runOne(ctx, t)
				mu.Lock()
				done(r, err)
				mu.Unlock()
			}
		})
	}
	for _, t := range tests {
		if ctx.Err() != nil {
			break
		}
		next <- t
	}
	close(next)
	workers.Wait()
}

// runOne runs a test in its own process.
func (s *suite) runOne(ctx context.Context, t test) (result, error) {
	r := result{test: t, log: filepath.Join(s.logs, t.pkg, t.name+".log")}
	if err := os.MkdirAll(filepath.Dir(r.log), 0o755); err != nil {
		return r, err
	}
	// Keep the name short: the tests create Unix sockets below it, whose paths are limited to 108
	// bytes.
	temp, err := os.MkdirTemp("", "es")
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(temp)
	out, err := os.Create(r.log)
	if err != nil {
		return r, err
	}
	defer out.Close()

	args := []string{
		s.binaries[t.pkg], "-test.v", "-test.run=^" + t.name + "$",
		"-test.timeout=" + s.limit.String(), "-bin-dir=" + filepath.Join(s.dir, "bin"),
	}
	if upgradeTests.MatchString(t.name) {
		if err := s.writeUpgradePrograms(temp); err != nil {
			return r, err
		}
		args = append(args, "-bin-dir="+temp,
			"-bin-last-release="+filepath.Join(s.dir, "bin", previousRelease))
	}
	cmd, err := supervisor(ctx, args...)
	if err != nil {
		return r, err
	}
	cmd.Dir = filepath.Join(s.dir, "tests", t.pkg)
	cmd.Env = slices.Concat(cleanEnv(os.Environ()), s.environment, []string{"TMPDIR=" + temp})
	cmd.Stdout, cmd.Stderr = out, out
	began := time.Now()
	err = cmd.Run()
	r.took = time.Since(began)
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		return r, err
	}
	text, readErr := os.ReadFile(r.log)
	if readErr != nil {
		return r, readErr
	}
	r.parts = parseOutput(t.name, string(text), err == nil)
	return r, nil
}

// cleanEnv removes the variables that etcd, its tools and Kvorum would read and warn about, because
// some tests check the first line of output.
func cleanEnv(environment []string) []string {
	return slices.DeleteFunc(environment, func(v string) bool {
		return strings.HasPrefix(v, "ETCD") || strings.HasPrefix(v, "KVORUM")
	})
}

// writeUpgradePrograms writes wrappers of the programs into dir. The upgrade tests expect the
// cluster version to rise, and pass on none of Kvorum's environment variables.
func (s *suite) writeUpgradePrograms(dir string) error {
	for _, name := range []string{"etcd", "etcdctl", "etcdutl"} {
		script := fmt.Sprintf("#!/bin/sh\nKVORUM_RAISE_CLUSTER_VERSION=true exec %q \"$@\"\n",
			filepath.Join(s.dir, "bin", name))
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
			return err
		}
	}
	return nil
}
