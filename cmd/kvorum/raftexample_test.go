package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// shell runs the commands of docs/reference/raftexample.md. It runs curl unchanged, starts
// raftexample as a child process, and emulates goreman.
type shell struct {
	t    *testing.T
	dir  string
	env  []string
	port map[string]string // maps the page's ports to this test's
	// procs holds the processes by their Procfile name. The last one that was started directly
	// has the name "raftexample".
	procs    map[string]*example
	procfile map[string]string
	order    []string
}

// example is a raftexample process.
type example struct {
	cmd  *exec.Cmd
	log  *safeBuffer
	done chan struct{}
}

func newShell(t *testing.T) *shell {
	t.Helper()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	dir, bin := t.TempDir(), t.TempDir()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(program, filepath.Join(bin, cmdutil.RaftexampleName)); err != nil {
		t.Skipf("symbolic links are unavailable: %v", err)
	}
	s := &shell{
		t: t, dir: dir, port: make(map[string]string), procs: make(map[string]*example),
		procfile: make(map[string]string),
	}
	s.env = append(os.Environ(), beProgramEnv+"=1",
		"PATH="+bin+string(os.PathListSeparator)+os.Getenv("PATH"))
	for i := 1; i <= 5; i++ {
		for _, p := range []string{"2379", "2380"} {
			_, port, _ := strings.Cut(freeAddress(t), ":")
			s.port[fmt.Sprint(i)+p] = port
		}
	}
	t.Cleanup(func() {
		for _, p := range s.procs {
			_ = p.cmd.Process.Kill()
			<-p.done
		}
		if t.Failed() {
			for name, p := range s.procs {
				t.Logf("%s:\n%s", name, p.log)
			}
		}
	})
	return s
}

var docPort = regexp.MustCompile(`\b[1-5]23(79|80)\b`)

// mapped replaces the page's ports in line with this test's.
func (s *shell) mapped(line string) string {
	return docPort.ReplaceAllStringFunc(line, func(p string) string { return s.port[p] })
}

// run runs a command line and returns its output.
func (s *shell) run(line string) string {
	s.t.Helper()
	words := strings.Fields(line)
	switch {
	case words[0] == cmdutil.RaftexampleName:
		s.start(cmdutil.RaftexampleName, line)
	case line == "goreman start":
		for _, name := range s.order { // no member is ready without a quorum
			s.launch(name, s.procfile[name])
		}
		for _, name := range s.order {
			s.awaitServing(name)
		}
	case strings.HasPrefix(line, "goreman run start "):
		s.start(words[3], s.procfile[words[3]])
	case strings.HasPrefix(line, "goreman run stop ") && s.procfile[words[3]] != "":
		s.stop(words[3], syscall.SIGTERM)
	case line == "goreman run status":
		return s.status()
	case words[0] == "goreman":
		s.t.Fatalf("%s: goreman has no such command or process", line)
	default:
		cmd := exec.CommandContext(s.t.Context(), "sh", "-c",
			"set -e; "+strings.Replace(s.mapped(line), "curl ", "curl -sS --fail ", 1))
		cmd.Dir, cmd.Env = s.dir, s.env
		out, err := cmd.CombinedOutput()
		if err != nil {
			s.t.Fatalf("%s: %v\n%s", line, err, out)
		}
		return string(out)
	}
	return ""
}

// stop signals a process and waits until it has exited.
func (s *shell) stop(name string, sig os.Signal) {
	s.t.Helper()
	p := s.procs[name]
	if err := p.cmd.Process.Signal(sig); err != nil {
		s.t.Fatal(err)
	}
	<-p.done
	delete(s.procs, name)
}

// status emulates "goreman run status", which marks running processes with an asterisk. The page
// runs it after it has removed removedMember, so status first waits for that process to exit.
func (s *shell) status() string {
	s.t.Helper()
	removed := s.procs[removedMember]
	<-removed.done
	if state := removed.cmd.ProcessState; !state.Success() || !strings.Contains(
		removed.log.String(), "I've been removed from the cluster! Shutting down.") {
		s.t.Errorf("%s: %v, want status 0 and the removal message", removedMember, state)
	}
	var b strings.Builder
	for _, name := range s.order {
		select {
		case <-s.procs[name].done:
			b.WriteString(" " + name + "\n")
		default:
			b.WriteString("*" + name + "\n")
		}
	}
	return b.String()
}

const removedMember = "raftexample3"

func (s *shell) start(name, line string) {
	s.launch(name, line)
	s.awaitServing(name)
}

// awaitServing waits until a process is ready, and fails the test if it exits first.
func (s *shell) awaitServing(name string) {
	s.t.Helper()
	p, serves := s.procs[name], make(chan struct{})
	go func() {
		defer close(serves)
		p.log.await(s.t, "serving client traffic")
	}()
	select {
	case <-serves:
	case <-p.done:
		s.t.Fatalf("%s exited before it was ready:\n%s", name, p.log)
	}
}

func (s *shell) launch(name, line string) {
	s.t.Helper()
	words := strings.Fields(s.mapped(line))
	p := &example{log: new(safeBuffer), done: make(chan struct{})}
	p.cmd = exec.Command(filepath.Join(filepath.SplitList(s.path())[0], words[0]), words[1:]...)
	p.cmd.Dir, p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr, p.cmd.WaitDelay = s.dir, s.env, p.log, p.log,
		time.Second
	if err := p.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	go func() {
		defer close(p.done)
		_ = p.cmd.Wait()
		fmt.Fprintf(p.log, "exited: %v\n", p.cmd.ProcessState)
	}()
	if old := s.procs[name]; old != nil { // keep it for the cleanup
		s.procs[name+" before"] = old
	}
	s.procs[name] = p
}

func (s *shell) path() string {
	for _, e := range s.env[len(s.env)-1:] {
		return strings.TrimPrefix(e, "PATH=")
	}
	return ""
}

// TestRaftexampleWalkthrough runs the commands of docs/reference/raftexample.md and checks their
// output.
func TestRaftexampleWalkthrough(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	s := newShell(t)
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "raftexample.md"))
	if err != nil {
		t.Fatal(err)
	}
	page := strings.ReplaceAll(string(text), "\r\n", "\n")
	count := 0
	steps := regexp.MustCompile("(?s)```(Procfile|sh)\n(.*?)```|Press Ctrl-C")
	for _, block := range steps.FindAllStringSubmatch(page, -1) {
		if block[1] == "" {
			s.stop(cmdutil.RaftexampleName, os.Interrupt)
			continue
		}
		if block[1] == "Procfile" {
			shipped := readFile(t, filepath.Join("..", "..", "examples", "raftexample", "Procfile"))
			if strings.ReplaceAll(shipped, "\r\n", "\n") != block[2] {
				t.Error("examples/raftexample/Procfile differs from the Procfile on the page")
			}
			for line := range strings.Lines(block[2]) {
				name, command, _ := strings.Cut(strings.TrimSpace(line), ": ")
				s.procfile[name], s.order = command, append(s.order, name)
			}
			continue
		}
		for _, step := range strings.Split("\n"+block[2], "\n$ ")[1:] {
			line, want, _ := strings.Cut(step, "\n")
			count++
			if got := s.run(line); strings.TrimSpace(got) != strings.TrimSpace(want) {
				t.Fatalf("%s: printed %q, the page shows %q", line, got, want)
			}
		}
	}
	if count < 20 {
		t.Errorf("only %d commands were found", count)
	}
}

// The original's walkthrough starts a cluster in the directory of the single member.
func TestRaftexampleClusterAfterSingleMember(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	const one, two = "http://127.0.0.1:12379", "http://127.0.0.1:12379,http://127.0.0.1:22379"
	s := newShell(t)
	s.start("1", "raftexample --id 1 --port 12380 --cluster "+one)
	s.stop("1", os.Interrupt)
	s.start("1", "raftexample --id 1 --port 12380 --cluster "+two)
	s.launch("2", "raftexample --id 2 --port 22380 --cluster "+two)
	for _, name := range []string{"1", "2"} {
		s.procs[name].log.await(t, "rm -r raftexample-")
	}

	// Under goreman, member 2 can bootstrap before member 1 listens.
	<-s.procs["2"].done
	s.stop("1", os.Interrupt)
	s.launch("2", "raftexample --id 2 --port 22380 --cluster "+two)
	s.procs["2"].log.await(t, "bootstrapping a new cluster")
	s.start("1", "raftexample --id 1 --port 12380 --cluster "+two)
	s.procs["1"].log.await(t, "start them with empty data directories")
}

func TestRaftexampleFlags(t *testing.T) {
	testrun.RequireE2E(t)
	t.Chdir(t.TempDir())
	for line, want := range map[string]string{
		"--id 2":                            "position in --cluster, between 1 and 1",
		"--id 0":                            "must be this member's position",
		"--port 70000":                      "must be between 1 and 65535",
		"--cluster a":                       "expected http://host:port",
		"--cluster http://h:1,http://h:1":   "",
		"--cluster=http://h:1/x":            "expected http://host:port without a path",
		"--log-level=loud":                  "expected debug",
		"--listen-client-urls=x":            "expected http://host:port",
		"--listen-client-urls=http://h:1 x": "takes no arguments",
	} {
		r := runLine(t, "", append([]string{"raftexample"}, strings.Fields(line)...)...)
		if want != "" && (r.status != exitUsage || !strings.Contains(r.errOut, want)) {
			t.Errorf("%s: %v", line, r)
		}
	}
}
