package main

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestDebianPackage installs the package from make packages into a temporary root, runs the unit's
// command, writes a key, upgrades to a second version, and removes the package. The configuration
// and the data must survive.
func TestDebianPackage(t *testing.T) {
	if testing.Short() {
		t.Skip("builds packages")
	}
	if *debianPackage == "" {
		testrun.RequireFull(t)
	}
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("SKIPPED: dpkg is not installed")
	}
	t.Setenv("KVORUM_TIMEOUT", "2m") // allow for a loaded machine
	m := newDebian(t)
	packages := debianPackages(t, "1.0.0", "1.0.1")
	m.dpkg("--install", packages[0])
	m.has("/usr/bin/kvorumctl", true)
	m.has("/usr/share/bash-completion/completions/kvorumctl", true)
	m.has("/usr/bin/kvorum-elector", true)
	m.has("/usr/bin/kubectl-kvorum", true)
	m.has("/etc/kvorum/kvorum.env", true)
	m.configure()
	m.start()
	if r := runLine(t, "", "put", "greeting", "hello", m.endpoint()); r.status != 0 {
		t.Fatal(r)
	}
	m.dpkg("--install", packages[1])
	m.stop()
	m.start()
	if r := runLine(t, "", "get", "greeting", m.endpoint()); r.out != "hello" {
		t.Errorf("after the upgrade: %v", r)
	}
	m.stop()
	m.dpkg("--remove", "kvorum")
	m.has("/usr/bin/kvorum", false)
	m.has("/etc/kvorum/kvorum.yaml", true)
	m.dpkg("--purge", "kvorum")
	m.has("/etc/kvorum", false)
	m.has("/var/lib/kvorum/data/IDENTITY", true)
}

var debianPackage = flag.String("debian-package", "",
	"test this package instead of building a minimal one")

// debianPackages builds the package in each version, with the test binary as its programs.
func debianPackages(t *testing.T, versions ...string) (out []string) {
	t.Helper()
	if *debianPackage != "" {
		return []string{*debianPackage, *debianPackage}
	}
	dist := t.TempDir()
	writeManual(t, dist)
	self, err := os.Executable()
	must(t)(nil, err)
	for _, program := range []string{"kvorum", "kvorumctl", "kvorum-elector", "kubectl-kvorum"} {
		must(t)(nil, os.Symlink(self, filepath.Join(dist, program+"-linux-"+runtime.GOARCH)))
	}
	pack := filepath.Join(dist, "pack")
	build := exec.CommandContext(t.Context(), "go", "build", "-tags=dpkg", "-o", pack,
		"./packages")
	build.Dir = filepath.Join("..", "..", "tools")
	if text, err := build.CombinedOutput(); err != nil {
		if os.Getenv("CI") == "" {
			t.Skipf("SKIPPED: the packages need the modules of tools/: %s", text)
		}
		t.Fatalf("%v\n%s", err, text)
	}
	for _, version := range versions {
		must(t)(nil, os.WriteFile(filepath.Join(dist, "version"), []byte(version), 0o644))
		text, err := exec.CommandContext(t.Context(), pack, "-root=../..", "-dist="+dist,
			"-formats=deb").CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		out = append(out, strings.TrimSpace(string(text)))
	}
	return out
}

// debian is a temporary root directory in which packages are installed.
type debian struct {
	t    *testing.T
	root string
	// address is a loopback address unique to this process, because the package uses the default
	// ports.
	address string
	member  *exec.Cmd
	ended   chan error // receives the member's exit result
}

func newDebian(t *testing.T) *debian {
	pid := os.Getpid()
	m := &debian{
		t: t, root: t.TempDir(),
		address: fmt.Sprintf("127.%d.%d.%d", 64|pid>>16&63, pid>>8&255, pid&255),
	}
	for _, dir := range []string{"var/lib/dpkg/updates", "var/lib/dpkg/info", "var/lib/kvorum"} {
		must(t)(nil, os.MkdirAll(filepath.Join(m.root, dir), 0o755))
	}
	must(t)(nil, os.WriteFile(filepath.Join(m.root, "var/lib/dpkg/status"), nil, 0o644))
	return m
}

func (m *debian) endpoint() string { return "--endpoints=http://" + m.address + ":2379" }

// dpkg runs dpkg on the temporary root, in a user namespace if the test is not run as root.
func (m *debian) dpkg(args ...string) {
	m.t.Helper()
	cmd := exec.CommandContext(m.t.Context(), "dpkg", append([]string{
		"--root=" + m.root, "--force-script-chrootless", "--force-bad-path", "--force-unsafe-io",
	}, args...)...)
	if os.Getuid() != 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
		}
	}
	text, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil && cmd.SysProcAttr != nil {
		m.t.Skipf("SKIPPED: dpkg requires root or a user namespace: %v", err)
	}
	if err != nil {
		m.t.Fatalf("%q: %v\n%s", args, err, text)
	}
}

// has checks whether a file exists.
func (m *debian) has(file string, want bool) {
	m.t.Helper()
	if _, err := os.Stat(filepath.Join(m.root, file)); (err == nil) != want {
		m.t.Errorf("%s: %v", file, err)
	}
}

// configure edits the installed configuration to use the test's address and root directory.
func (m *debian) configure() {
	m.t.Helper()
	file := filepath.Join(m.root, "etc/kvorum/kvorum.yaml")
	text, err := os.ReadFile(file)
	must(m.t)(nil, err)
	changed := strings.NewReplacer("127.0.0.1", m.address, "/var/lib", m.root+"/var/lib").
		Replace(string(text))
	must(m.t)(nil, os.WriteFile(file, []byte(changed), 0o644))
}

// start runs the unit's command and waits for its readiness notification, as systemd does.
func (m *debian) start() {
	m.t.Helper()
	unit, err := os.ReadFile(filepath.Join(m.root, "usr/lib/systemd/system/kvorum.service"))
	must(m.t)(nil, err)
	_, line, _ := strings.Cut(string(unit), "\nExecStart=")
	line, _, _ = strings.Cut(line, "\n")
	words := strings.Fields(strings.NewReplacer("/usr/bin", m.root+"/usr/bin", "/etc",
		m.root+"/etc").Replace(line))
	socket := fmt.Sprintf("@kvorum-test-%d", os.Getpid())
	notices, err := net.ListenPacket("unixgram", socket)
	must(m.t)(nil, err)
	log := new(safeBuffer)
	m.member = exec.CommandContext(m.t.Context(), words[0], words[1:]...)
	m.member.Env = []string{beProgramEnv + "=1", "NOTIFY_SOCKET=" + socket}
	m.member.Stdout, m.member.Stderr = log, log
	must(m.t)(nil, m.member.Start())
	ended, over := make(chan error, 1), make(chan struct{})
	m.ended = ended
	go func() {
		err := m.member.Wait()
		_ = notices.Close() // unblocks the reader and frees the socket name for the next start
		ended <- err
		close(over)
	}()
	m.t.Cleanup(func() { <-over }) // wait before its files are deleted
	for output := make([]byte, 1024); ; {
		n, _, err := notices.ReadFrom(output)
		if err != nil {
			m.t.Fatalf("%s: no readiness notification: %v\n%s", line, err, log)
		}
		if strings.Contains(string(output[:n]), "READY=1") {
			return
		}
	}
}

// stop stops the member with SIGTERM, as systemd does.
func (m *debian) stop() {
	m.t.Helper()
	must(m.t)(nil, m.member.Process.Signal(syscall.SIGTERM))
	if err := <-m.ended; err != nil {
		m.t.Errorf("the member exited with %v", err)
	}
}

// TestPackageScripts runs the maintainer scripts with the arguments that dpkg and rpm pass, and
// checks their systemctl calls.
func TestPackageScripts(t *testing.T) {
	const restarted = "daemon-reload\ntry-restart kvorum.service\n"
	for line, want := range map[string]string{
		"installed.sh configure": restarted, "installed.sh configure 1.0.0-1": restarted,
		"installed.sh 1": restarted, "installed.sh 2": restarted,
		"removing.sh remove":  "disable --now kvorum.service\n",
		"removing.sh 0":       "disable --now kvorum.service\n",
		"removing.sh upgrade": "", "removing.sh 1": "",
		"removed.sh purge": "daemon-reload\n", "removed.sh 1": "daemon-reload\n",
	} {
		dir := t.TempDir()
		calls := filepath.Join(dir, "calls")
		for name, text := range map[string]string{
			"systemctl":        "#!/bin/sh\necho \"$@\" >>" + calls + "\n",
			"systemd-sysusers": "#!/bin/sh\n",
		} {
			must(t)(nil, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755))
		}
		words := strings.Fields(line)
		script := strings.NewReplacer("/run/systemd/system", dir, "$DPKG_ROOT/", dir+"/").
			Replace(deployFile(t, "packages/"+words[0]))
		cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-c", script, "sh"},
			words[1:]...)...)
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
		output, err := cmd.CombinedOutput()
		got, _ := os.ReadFile(calls)
		if err != nil || string(got) != want {
			t.Errorf("%s: %v %s\n%s", line, err, output, got)
		}
		first := line == "installed.sh configure" || line == "installed.sh 1"
		if strings.Contains(string(output), "systemctl enable --now kvorum") != first {
			t.Errorf("%s printed %q", line, output)
		}
	}
}
