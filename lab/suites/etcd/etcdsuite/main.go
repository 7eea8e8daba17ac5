package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/lab/harness/programs"
)

// exceptionsFile lists the expected failures and their reasons.
const exceptionsFile = "lab/suites/etcd/etcdsuite/README.md"

// quickTests matches the subset that runs every night: fast tests that cover each API, request
// type and TLS setting once.
const quickTests = `^Test(CurlV3(KV|Auth$|Campaign|Cluster|Lease|Lock|MaintenanceDefrag|Watch)|` +
	`CtlV3(AuthSnapshot$|Elect$|Get|LeaseKeepAlive$|MemberList$|MemberUpdate$|Put|Snapshot$|Version|Watch$)|` +
	`ClusterOf1UsingV3|EtcdMultiPeer|EtcdPeerCN|EtcdTLS|MemberReplace$|` +
	`Alarm$|Compact$|KV(Delete|Get|Put)$|Role|Status|Txn|User)`

// minimalVariable makes tests/common skip clusters that differ only in their TLS settings.
const minimalVariable = "E2E_TEST_MINIMAL"

type options struct {
	subject  string
	run      string
	quick    bool
	parallel int
	limit    time.Duration
	logs     string
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == supervisorArg {
		os.Exit(supervise(os.Args[2:]))
	}
	var o options
	flag.StringVar(&o.subject, "subject", "kvorum",
		"system under test: kvorum, or etcd to validate the setup")
	flag.StringVar(&o.run, "run", "", "run the tests whose names match this `expression`")
	flag.BoolVar(&o.quick, "quick", false, "run a subset that takes about three minutes")
	flag.IntVar(&o.parallel, "parallel", 2, "number of tests to run concurrently")
	flag.DurationVar(&o.limit, "timeout", 3*time.Minute, "timeout for each test")
	flag.StringVar(&o.logs, "logs", "",
		"`directory` for test output (default lab/.build/etcdsuite)")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	passed, err := run(ctx, o)
	if err != nil {
		fmt.Fprintln(os.Stderr, "etcdsuite:", err)
	}
	if err != nil || !passed {
		os.Exit(1)
	}
}

// run builds the binaries, runs the selected tests and prints the results. It reports whether they
// match the exceptions.
func run(ctx context.Context, o options) (passed bool, err error) {
	chosen, err := regexp.Compile(cmp.Or(o.run, "."))
	if err != nil {
		return false, fmt.Errorf("-run: %w", err)
	}
	repo, err := programs.FindRepo()
	if err != nil {
		return false, err
	}
	text, err := os.ReadFile(filepath.Join(repo, exceptionsFile))
	if err != nil {
		return false, err
	}
	exceptions, err := parseExceptions(string(text))
	if err != nil {
		return false, fmt.Errorf("%s: %w", exceptionsFile, err)
	}
	b := builder{
		Builder: programs.Builder{Repo: repo, Out: filepath.Join(repo, "lab", ".build")},
		logs:    o.logs,
	}
	if b.logs == "" {
		b.logs = filepath.Join(b.Out, "etcdsuite")
	}
	s, err := b.build(ctx, o.subject)
	if err != nil {
		return false, err
	}
	defer s.remove()
	s.limit = o.limit
	if o.quick {
		s.environment = []string{minimalVariable + "=true"}
	}

	tests, err := s.list(ctx)
	if err != nil {
		return false, err
	}
	tests = choose(tests, chosen, o.quick, exceptions)
	if len(tests) == 0 {
		return false, errors.New("no test matches the selection")
	}
	r := newReport(os.Stdout, exceptions, len(tests))
	// Many of etcd's tests are sensitive to timing, so failed tests are retried one at a time.
	var again []test
	s.runAll(ctx, tests, o.parallel, func(res result, err error) {
		if !r.add(res, err, false) {
			again = append(again, res.test)
		}
	})
	s.runAll(ctx, again, 1, func(res result, err error) { r.add(res, err, true) })
	if ctx.Err() != nil {
		return false, errors.New("interrupted")
	}
	return r.finish(o.run == "" && !o.quick), nil
}

// choose returns the selected tests. A quick run also omits the expected failures.
func choose(tests []test, chosen *regexp.Regexp, quick bool, exceptions []*exception) []test {
	quickly := regexp.MustCompile(quickTests)
	var out []test
	for _, t := range tests {
		if !chosen.MatchString(t.name) {
			continue
		}
		if quick && (!quickly.MatchString(t.name) || exceptedWhole(exceptions, t.name)) {
			continue
		}
		out = append(out, t)
	}
	return out
}
