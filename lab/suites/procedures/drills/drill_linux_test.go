package drills

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simos"
	"github.com/kvorum/kvorum/lab/harness/simrun"
)

const requestTimeout = 30 * time.Second

// environment is what all drills share.
type environment struct {
	binary    string
	apiServer certtest.Pair
	world     *simos.World // nil on real machines
}

func newEnvironment(t *testing.T) environment {
	env := environment{binary: harness.Program(t, "kvorum")}
	if harness.CanMount() {
		env.apiServer = mountServiceAccount(t)
	}
	return env
}

// drill is one procedure on one installation. Its methods end the drill if they fail.
type drill struct {
	*harness.Cluster
	environment
	installation
	transcript *log.Logger
	usesInit   bool
	restores   int
	// undoesAccess is set if a restore must bring back a user that was deleted after the backup.
	undoesAccess bool
	installed    bool
	faults       faults
	rescued      []string // the remedies that have saved a snapshot

	root   *store
	stores []*store // the root first
	// ballastBytes is the size of the value with which each store starts.
	ballastBytes int
	tenantQuota  string
	memoryBudget string

	// enabled has the last start of each member that its supervisor restarts.
	enabled map[*harness.Member]time.Time
	retired *harness.Member
	// guests are the members that start with their own Command, instead of the drill's settings.
	guests   []*harness.Member
	replicas atomic.Int32 // of the StatefulSet
	// podsWait gives it the annotation with which a terminating pod waits until it can stop.
	podsWait atomic.Bool
}

// newDrill configures the machines. A procedure may adjust them before it calls install.
func newDrill(t testing.TB, env environment, i installation) *drill {
	d := &drill{environment: env, installation: i, ballastBytes: 4 << 10, tenantQuota: "256MiB"}
	d.memoryBudget, d.usesInit = "256MiB", i.has(secured)
	d.enabled = make(map[*harness.Member]time.Time)
	cfg := harness.Config{
		Program: []string{env.binary, "serve"}, Args: d.args, SeparateHosts: true, MayExit: true,
		Env: []string{"GOMAXPROCS=1"}, // dozens of mostly idle processes share the CPUs
		Poll: harness.Poll{
			Timeout: *patience, Attempt: 10 * time.Second, Interval: 250 * time.Millisecond,
		},
	}
	if i.has(pods) {
		cfg.Env = append(cfg.Env, d.serveStatefulSet(t)...)
	}
	if i.has(embedded) {
		cfg.Program[0] = env.world.Install("application", simrun.Program(runEmbedded))
	}
	d.Cluster = harness.NewCluster(t, cfg)
	d.KeepDir = true
	file, err := os.Create(filepath.Join(d.Dir, "transcript.log"))
	d.must(err)
	d.transcript = log.New(file, "", log.Ltime|log.Lmicroseconds|log.LUTC)
	d.must(os.MkdirAll(d.path("witness"), 0o700))
	d.must(os.MkdirAll(d.path("archive"), 0o700))
	t.Cleanup(func() {
		d.Kill(d.Created...)
		d.must(os.RemoveAll(d.path("")))
		d.must(file.Close())
	})
	for range i.voters + i.learners {
		d.Members = append(d.Members, d.newMachine())
	}
	for _, m := range d.Members[i.voters:] {
		m.Flags = append(m.Flags, "--learner")
	}
	for _, m := range d.voting() {
		if !i.has(pods) {
			m.Initial = d.voting()
		}
	}
	return d
}

// path returns the location of a disk or a backup. Unlike the logs, those are always deleted.
func (d *drill) path(name string) string { return filepath.Join(d.Dir, "files", name) }

func (d *drill) must(err error) { harness.Must(d.T, err) }

// try runs a command of kvorum, and returns its standard output.
func (d *drill) try(args ...string) (string, error) {
	out, err := d.execute(args...)
	return out.Stdout, err
}

func (d *drill) execute(args ...string) (harness.Output, error) {
	d.act("$ kvorum", strings.Join(args, " "))
	ctx, cancel := context.WithTimeout(d.Ctx, *patience)
	defer cancel()
	if d.world != nil {
		d.faults.interrupt = cancel
	}
	out, err := harness.Run(d.Command(ctx, append([]string{d.binary}, args...)...))
	d.transcript.Printf("succeeded: %t\n%s%s", err == nil, out.Stdout, out.Stderr)
	return out, err
}

// doneBefore matches the errors of a repeated command whose first attempt has taken effect.
var doneBefore = regexp.MustCompile(
	`already|not found|is not deleted|has been compacted|is still running at|` +
		`1 of 1 voting members have their data`)

// run runs a command that must succeed. If a fault disturbs it, the operator repeats it afterward.
func (d *drill) run(args ...string) string {
	out, err := d.persist(args...)
	d.must(err)
	return out
}

func (d *drill) persist(args ...string) (string, error) {
	began := time.Now()
	out, err := d.execute(args...)
	stale := strings.Contains(out.Stderr, "may be stale") // such a backup is taken again
	if (err != nil || stale) && d.disturbedSince(began) {
		defer d.holdFaults()()
		d.applyRemedies()
		for _, arg := range args { // a restore has left out a tenant, and has printed this remedy
			dir, found := strings.CutPrefix(arg, "--data-dir=")
			if found && args[0] != "recover" && strings.Contains(out.Stderr,
				"set-aside DIR --all") {
				d.run("set-aside", dir, "--all")
			}
		}
		if stale {
			_, _ = d.try(d.at(d.root, "status", "--wait")...) // a drill may have left a problem
		}
		all := slices.Index(args, "--all")
		if stale && all >= 0 || strings.Contains(out.Stderr, "was not saved") {
			d.must(os.RemoveAll(args[all+1])) // the command needs a new directory
		}
		if out, err = d.execute(args...); doneBefore.MatchString(out.Stderr) {
			err = nil
		}
	}
	return out.Stdout, err
}

// admin runs a client command against the root.
func (d *drill) admin(args ...string) string { return d.run(d.at(d.root, args...)...) }

// at adds the flags with which a store's administrator connects.
func (d *drill) at(s *store, args ...string) []string {
	flags := []string{"--endpoints=" + strings.Join(d.endpoints(s), ",")}
	if d.has(secured) {
		pair := d.certificate(s.admin)
		flags = append(flags, "--cacert="+d.CA.File, "--cert="+pair.Cert, "--key="+pair.Key)
	}
	if slices.Contains(args, "--wait") { // it must end in time to print its findings
		flags = append(flags, fmt.Sprint("--timeout=", min(*patience*9/10, 80*time.Second)))
	} else if args[0] != "status" && args[0] != "conflict" { // these two wait for failed members
		flags = append(flags, fmt.Sprint("--timeout=", requestTimeout))
	}
	return slices.Concat(args, flags)
}

// await repeats an attempt until it succeeds. Meanwhile, supervisors restart members that exit.
func (d *drill) await(what string, attempt func(context.Context) error) {
	d.transcript.Println("waiting until", what)
	began := time.Now()
	d.Until(what, func(ctx context.Context) error {
		if d.supervise(); d.disturbedSince(began) && !d.disturbedSince(time.Now()) {
			began = time.Now()
			d.applyRemedies()
		}
		return attempt(ctx)
	})
}

// changedBefore is like doneBefore, for a change of members.
var changedBefore = regexp.MustCompile(`URLs already exists|no member has the name`)

// awaitCommand repeats a command until it succeeds, and returns its standard output.
func (d *drill) awaitCommand(args ...string) (out string) {
	began := time.Now()
	d.await("kvorum "+args[0]+" succeeds", func(context.Context) error {
		printed, err := d.execute(args...)
		if out = printed.Stdout; d.disturbedSince(began) &&
			changedBefore.MatchString(printed.Stderr) {
			return nil
		}
		return err
	})
	return out
}

// awaitHealthy is the last step of every runbook.
func (d *drill) awaitHealthy() {
	d.finish(d.begin(d.at(d.root, "status", "--wait")...))
}

// begin runs a command in the background.
func (d *drill) begin(args ...string) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := d.persist(args...)
		done <- err
	}()
	return done
}

// finish waits until a command of begin has succeeded.
func (d *drill) finish(done <-chan error) {
	for {
		select {
		case err := <-done:
			d.must(err)
			return
		case <-time.After(d.Poll.Interval):
			d.supervise()
		}
	}
}
