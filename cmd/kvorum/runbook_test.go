package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// runbookPages are the pages of docs/operations whose commands are executed. The pages of one
// group run in order against one cluster.
var runbookPages = [][]string{
	{"production-checklist", "monitoring", "maintenance", "troubleshooting", "upgrades"},
	{"recovery/restore-snapshot", "backup-and-restore", "recovery/point-in-time"},
	{"authentication", "logical-clusters"},
	{"recovery/replace-member", "recovery/quorum-loss", "recovery/corrupt-alarm"},
}

// A shellBlock is a fenced sh block of a page. The words after "sh" on the opening fence, which
// Markdown renderers do not display, control how the block is executed:
//
//	on=a,b      run on each of these hosts in turn (default: a)
//	lost=a,b    first kill the members on these hosts
//	first       run before the other blocks of the group of pages
//	background  continue with the next block, and wait for this one after that
//	wait        retry until the block succeeds, as an operator would
//	autopilot   run only if the cluster has autopilot
//	local       run against "kvorum up" instead of the example cluster
//	manual      do not run
type shellBlock struct {
	position string // page and line
	script   string
	options  map[string]string
}

func (b shellBlock) has(option string) bool {
	_, ok := b.options[option]
	return ok
}

// readShellBlocks returns the sh blocks of a page, including those indented in lists.
func readShellBlocks(t *testing.T, page string) []shellBlock {
	t.Helper()
	path := "docs/operations/" + page + ".md"
	text, err := os.ReadFile(filepath.Join("..", "..", path))
	if err != nil {
		t.Fatal(err)
	}
	var blocks []shellBlock
	inside := false
	for i, line := range strings.Split(string(text), "\n") {
		switch words := strings.Fields(line); {
		case len(words) > 0 && words[0] == "```sh":
			block := shellBlock{
				position: fmt.Sprintf("%s:%d", path, i+1),
				options:  map[string]string{"on": "a"},
			}
			for _, word := range words[1:] {
				name, value, _ := strings.Cut(word, "=")
				known := strings.Fields("on lost first background wait autopilot local manual")
				if !slices.Contains(known, name) {
					t.Fatalf("%s: unknown option %q", block.position, word)
				}
				block.options[name] = value
			}
			blocks, inside = append(blocks, block), true
		case len(words) > 0 && words[0] == "```":
			inside = false
		case inside:
			blocks[len(blocks)-1].script += line + "\n"
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no sh blocks", path)
	}
	return blocks
}

// fakeSystem defines shell functions that replace the commands that need systemd or root. As with
// the real unit, "systemctl start" returns when the member is ready. Members read their standard
// input from descriptor 3, and exit when the test closes it.
const fakeSystem = `
chown() { test -d "$3"; }
install() { for last; do :; done; mkdir -p "$last"; }
signal_member() {
	[ ! -e "$HOST/pid" ] || kill "-$1" "$(cat "$HOST/pid")"
	while [ -e "$HOST/pid" ]; do sleep 0.02; done
}
start_member() {
	: >"$HOST/pid"
	(
		kvorum serve --config-file "$HOST/etc/kvorum/kvorum.yaml" --stop-with-stdin <&3 &
		echo $! >"$HOST/pid"
		wait $! || :
		rm "$HOST/pid"
	) >>"$HOST/log" 2>&1 &
	[ "$1" = --no-block ] || until curl -fsk -m 2 --cert "$KVORUM_CERT" --key "$KVORUM_KEY" \
		"https://$CLIENT/readyz" >/dev/null; do
		[ -e "$HOST/pid" ] || return 1
		sleep 0.05
	done
}
systemctl() {
	case $1 in
	stop) signal_member TERM ;;
	start) start_member "$2" ;;
	enable) [ "$2" = --now ] && start_member "$3" ;;
	restart) signal_member TERM && start_member "$2" ;;
	daemon-reload) ;;
	*) return 1 ;;
	esac
}
`

// exampleCluster runs the manual's example cluster, as configured by "kvorum init".
// Each host is a directory and three loopback ports.
type exampleCluster struct {
	t        *testing.T
	dir      string
	basePort int
	stdin    *os.File // of the members
	// autopilot is false for a variant without autopilot, and at first without an archive.
	autopilot bool
}

var exampleHosts = []string{"a", "b", "c"}

func startExampleCluster(t *testing.T, autopilot bool) *exampleCluster {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("requires curl")
	}
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	c := &exampleCluster{t: t, dir: t.TempDir(), basePort: freeBase(t), stdin: reader}
	c.autopilot = autopilot
	t.Cleanup(func() {
		for _, host := range exampleHosts {
			c.run(host, "signal_member KILL")
			if t.Failed() {
				log, _ := os.ReadFile(filepath.Join(c.dir, host, "log"))
				t.Logf("log of member %s:\n%s", host, log)
			}
		}
		writer.Close()
		reader.Close()
	})
	command := "kvorum init prod a=10.0.0.1:2379 b=10.0.0.2:2379 c=10.0.0.3:2379 --memory-budget " +
		"2GiB"
	if autopilot {
		command += " --archive /mnt/backup/kvorum"
	}
	c.mustRun("a", "mkdir -p /mnt/backup/kvorum && echo secret >password.txt && "+command)
	for _, host := range exampleHosts { // lab/suites/deployments/hosts runs the real install.sh
		c.mustRun(host, fmt.Sprintf(`mkdir -p /etc/kvorum /var/lib/kvorum
			cd prod/%s
			cp ./* /etc/kvorum
			echo 'bcrypt-cost: 4' >>kvorum.yaml
			for file in kvorum.yaml admin.env; do
				sed -E "s,/(etc|var/lib)/kvorum,$HOST&,; s/^autopilot: .*/autopilot: %t/" $file \
					>/etc/kvorum/$file
			done
			systemctl start --no-block kvorum`, host, autopilot))
	}
	c.await("kvorum put greeting hello && kvorum status")
	return c
}

// await repeats a script until it succeeds.
func (c *exampleCluster) await(script string) {
	c.runBlock(shellBlock{"setup", script, map[string]string{"on": "a", "wait": ""}})
}

// localize replaces the manual's addresses, paths and placeholders with those of host.
func (c *exampleCluster) localize(host, script string) string {
	root := filepath.Join(c.dir, host)
	pairs := []string{
		"/var/lib/", root + "/var/lib/",
		"/etc/", root + "/etc/",
		"/mnt/", c.dir + "/mnt/",
		"--name a ", "--name " + host + " ",
		"--rev REVISION", `--rev "$(kvorum status -o json | grep -o '"revision":[0-9]*' |
			cut -d: -f2 | sort -n | head -1)"`,
		"REVISION", "2",
		"127.0.0.1:12379", fmt.Sprint("127.0.0.1:", c.basePort+20),
		"127.0.0.1:12380", fmt.Sprint("127.0.0.1:", c.basePort+21),
		"--can-stop MEMBER", "--can-stop " + host,
		// Every member gets the same time: the first one asks the archive.
		"2026-12-20T14:03:07Z", `"$([ -e time ] || kvorum archive status -o json ` + c.dir +
			`/mnt/backup/kvorum | sed 's/.*"to":"\([^"]*\)".*/\1/' >time; cat time)"`,
		// The test machine is shared, so it cannot meet the default latency limits.
		"check disk ", "check disk --writes 200 --limit 5s ",
		"check network ", "check network --limit 5s ",
	}
	if !c.autopilot { // it has no archive yet when it is restored from a snapshot
		pairs = append(pairs, "--fence --archive /mnt/backup/kvorum", "--fence")
	}
	for i := range 3 { // logical clusters
		port := strconv.Itoa(c.basePort + 10 + i)
		pairs = append(pairs, fmt.Sprint("10.0.0.1:", 24001+i), "127.0.0.1:"+port,
			strconv.Itoa(24001+i), port)
	}
	for i := range exampleHosts {
		pairs = append(pairs,
			fmt.Sprintf("10.0.0.%d:2379", i+1), fmt.Sprintf("127.0.0.1:%d", c.basePort+3*i),
			fmt.Sprintf("10.0.0.%d:2380", i+1), fmt.Sprintf("127.0.0.1:%d", c.basePort+3*i+1))
	}
	return strings.NewReplacer(pairs...).Replace(script)
}

// run executes a script on host. All hosts share the working directory.
func (c *exampleCluster) run(host, script string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	client := fmt.Sprintf("10.0.0.%d:2379", slices.Index(exampleHosts, host)+1)
	script = c.localize(host, "CLIENT="+client+"\n"+
		"[ ! -e /etc/kvorum/admin.env ] || . /etc/kvorum/admin.env\n"+script)
	cmd := exec.CommandContext(ctx, "sh", "-eu", "-c", fakeSystem+script)
	cmd.Dir, cmd.ExtraFiles, cmd.WaitDelay = c.dir, []*os.File{c.stdin}, 5*time.Second
	cmd.Env = append(os.Environ(), "HOST="+filepath.Join(c.dir, host), "no_proxy=*")
	if c.autopilot {
		cmd.Env = append(cmd.Env,
			"KVORUM_AUTOPILOT_MARKER="+filepath.Join(c.dir, host, "had-data"))
	}
	return cmd.CombinedOutput()
}

func (c *exampleCluster) mustRun(host, script string) {
	c.t.Helper()
	if out, err := c.run(host, script); err != nil {
		c.t.Fatalf("on %s: %v\n%s\n%s", host, err, script, out)
	}
}

// runBlock executes a block on each of its hosts. It may be called from any goroutine.
func (c *exampleCluster) runBlock(b shellBlock) {
	for host := range strings.SplitSeq(b.options["on"], ",") {
		deadline := time.Now().Add(time.Minute)
		out, err := c.run(host, b.script)
		for err != nil && b.has("wait") && time.Now().Before(deadline) {
			wait.For(c.t.Context(), 200*time.Millisecond)
			out, err = c.run(host, b.script)
		}
		if err != nil {
			c.t.Errorf("%s on %s: %v\n%s\n%s", b.position, host, err, b.script, out)
			return
		}
		c.t.Logf("%s on %s:\n%s\n%s", b.position, host, b.script, out)
	}
}

func (c *exampleCluster) runPages(pages []string) {
	var blocks []shellBlock
	for _, page := range pages {
		for _, b := range readShellBlocks(c.t, page) {
			if b.has("first") {
				blocks = slices.Insert(blocks, 0, b)
			} else {
				blocks = append(blocks, b)
			}
		}
	}
	var background sync.WaitGroup
	defer background.Wait()
	for _, b := range blocks {
		if b.has("manual") || b.has("local") || b.has("autopilot") && !c.autopilot || c.t.Failed() {
			continue
		}
		if b.has("lost") {
			for host := range strings.SplitSeq(b.options["lost"], ",") {
				c.mustRun(host, "signal_member KILL")
			}
		}
		if b.has("background") {
			background.Go(func() { c.runBlock(b) })
			// The only such block replaces a member: wait until it has added the learner.
			c.mustRun("a", `until kvorum member list | grep -q 'not started'; do sleep 0.05; done`)
			continue
		}
		c.runBlock(b)
		background.Wait()
	}
}

// installKvorum puts the test binary on the PATH as "kvorum".
func installKvorum(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil || runtime.GOOS == "windows" {
		t.Skip("requires a POSIX shell")
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	if err := os.Symlink(self, filepath.Join(bin, "kvorum")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
	t.Setenv(beProgramEnv, "1")
	t.Setenv("KVORUM_TIMEOUT", "30s") // up to nine members share one disk
}

// TestRunbook executes the procedures of the operations manual against a three-member cluster.
func TestRunbook(t *testing.T) {
	testrun.RequireFull(t)
	testRunbook(t, false)
}

func TestRunbookWithAutopilot(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	testRunbook(t, true)
}

func testRunbook(t *testing.T, autopilot bool) {
	installKvorum(t)
	// The groups spend most of their time waiting, so run all at once, regardless of -parallel.
	var groups sync.WaitGroup
	for _, pages := range runbookPages {
		groups.Go(func() {
			t.Run(filepath.Base(pages[len(pages)-1]), func(t *testing.T) {
				c := startExampleCluster(t, autopilot)
				c.runPages(pages)
				if !t.Failed() {
					c.mustRun("b", `test "$(kvorum get greeting)" = hello`)
				}
			})
		})
	}
	groups.Wait()
}

// TestRunbookRehearsal executes the disaster recovery rehearsal against "kvorum up".
func TestRunbookRehearsal(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	installKvorum(t)
	blocks := slices.DeleteFunc(readShellBlocks(t, "recovery/rehearsal"),
		func(b shellBlock) bool { return !b.has("local") })
	if len(blocks) == 0 {
		t.Fatal("the page has no block marked local")
	}
	t.Chdir(t.TempDir())
	u := startUp(t, updir.DefaultDir, "--base-port", strconv.Itoa(freeBase(t)))
	// The script, unlike an operator, can kill the majority before the survivor has applied the
	// write. A linearizable read on the survivor waits for that.
	const kill = "kvorum up kill node1"
	catchUp := "kvorum get greeting --endpoints " + u.summary.Nodes[2].Client + "\n"
	for _, b := range blocks {
		script := strings.Replace(b.script, kill, catchUp+kill, 1)
		if out, err := exec.Command("sh", "-eu", "-c", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s\n%s\nlog of kvorum up:\n%s", b.position, err, script, out, u.log)
		}
	}
	u.end(t)
}
