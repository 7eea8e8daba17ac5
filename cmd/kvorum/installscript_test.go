package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// fakeRoot replaces what install.sh needs from root and from systemd. Every start runs the file
// "on-start". The member counts as running if the file "running" exists, and otherwise as failed.
// lab/suites/deployments/hosts runs the script on real machines.
const fakeRoot = `
id() { echo 0; }
install() { shift 4; cp "$@"; }
runuser() { shift 3; "$@"; }
sync() { :; }
sleep() { :; }
journalctl() { echo from the journal; }
systemctl() {
	case $1 in
	start) [ ! -e on-start ] || sh on-start ;;
	show) test -e ../../running || echo failed ;;
	is-active) test -e ../../running ;;
	enable) touch ../../enabled ;;
	disable) rm -f ../../enabled ;;
	is-enabled) test -e ../../enabled ;;
	esac
}
`

// scriptMachine is a directory on which member a of the directory prod is installed.
type scriptMachine struct {
	t   *testing.T
	dir string
}

func newScriptMachine(t *testing.T) scriptMachine {
	if runtime.GOOS != "linux" {
		t.Skip("install.sh requires Linux")
	}
	installKvorum(t)
	m := scriptMachine{t, t.TempDir()}
	m.init("a=192.0.2.1", "--memory-budget=2GiB")
	return m
}

func (m scriptMachine) init(args ...string) {
	expect(m.t, 0, append([]string{"init", filepath.Join(m.dir, "prod")}, args...))
}

func (m scriptMachine) read(name string) string {
	data, err := os.ReadFile(filepath.Join(m.dir, name))
	must(m.t)(nil, err)
	return string(data)
}

func (m scriptMachine) write(name, text string) {
	must(m.t)(nil, os.WriteFile(filepath.Join(m.dir, name), []byte(text), 0o600))
}

func (m scriptMachine) newArchiveKey() string {
	key, err := age.GenerateX25519Identity()
	must(m.t)(nil, err)
	return key.String() + "\n"
}

// install runs the script, and checks its exit status and parts of its output.
func (m scriptMachine) install(options string, status int, want ...string) {
	m.t.Helper()
	paths := strings.NewReplacer("/etc/", m.dir+"/etc/", "/var/lib/", m.dir+"/var/lib/",
		"/proc/net/", m.dir+"/proc/net/")
	m.write("prod/a/test.sh", fakeRoot+paths.Replace(m.read("prod/a/install.sh")))
	cmd := exec.Command("sh", "-c", "sh prod/a/test.sh "+options)
	cmd.Dir = m.dir
	out, _ := cmd.CombinedOutput()
	for _, part := range want {
		if cmd.ProcessState.ExitCode() != status || !strings.Contains(string(out), part) {
			m.t.Fatalf("%s: want status %d and %q, got %v:\n%s", options, status, part,
				cmd.ProcessState, out)
		}
	}
}

func TestInstallScriptKeepsSettings(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	const config = "etc/kvorum/kvorum.yaml"
	for _, fromOldRelease := range []bool{false, true} {
		m := newScriptMachine(t)
		m.install("--no-start", 0, "installed member a")
		if fromOldRelease {
			must(t)(nil, os.Remove(filepath.Join(m.dir, config+".base")))
			m.write("prod/a/install.sh", "#!/bin/sh\n")
		}
		own := strings.Replace(m.read(config), "retention: 1h", "retention: 5h", 1) +
			"client-crl-file: own.crl\n"
		m.write(config, own)
		for _, size := range []string{"3GiB", "4GiB"} {
			m.init("--memory-budget=" + size)
			before := m.read(config)
			m.install("", 0, "GiB -> "+size, "keep   client-crl-file", "use --force")
			if m.read(config) != before {
				t.Fatal("the configuration has changed without --force")
			}
			m.install("--force", 0, "GiB -> "+size, "systemctl restart kvorum")
			for _, line := range []string{`budget: "` + size, "retention: 5h", "file: own.crl"} {
				if !strings.Contains(m.read(config), line) {
					t.Errorf("the configuration lacks %s:\n%s", line, m.read(config))
				}
			}
		}
	}
}

func TestInstallScriptReportsAConflict(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	const config = "etc/kvorum/kvorum.yaml"
	m := newScriptMachine(t)
	m.install("--no-start", 0, "installed member a")
	m.write(config, strings.Replace(m.read(config), "2GiB", "5GiB", 1))
	m.init("--memory-budget=3GiB")
	m.install("--force", 0, "warning: the directory's new value of memory-budget is not applied")
}

func TestInstallScriptRepairsATruncatedConfiguration(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	const config = "etc/kvorum/kvorum.yaml"
	m := newScriptMachine(t)
	m.install("--no-start", 0, "installed member a")
	intact := m.read(config)
	for _, size := range []int{0, 512} {
		m.write(config, intact[:size])
		m.install("--force", 0, "configured member a")
		if m.read(config) != intact {
			t.Errorf("a file of %d bytes was not repaired", size)
		}
	}
}

func TestInstallScriptRejectsDamagedFiles(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	m := newScriptMachine(t)
	m.write("prod/a/archive.key", m.newArchiveKey())
	m.install("--no-start", 0, "installed member a")
	for _, name := range []string{"archive.key", "ca.crt", "revoked.crl", "peer.crt"} {
		intact := m.read("prod/a/" + name)
		for _, size := range []int{0, len(intact) - 9} {
			m.write("prod/a/"+name, intact[:size])
			m.install("--force", 1, name, "nothing was installed")
		}
		m.write("prod/a/"+name, intact)
	}
}

func TestInstallScriptReportsAnOutdatedList(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	m := newScriptMachine(t)
	m.init("--client=app")
	restore := m.backUp()
	m.init("--remove=app")
	m.install("--no-start", 0, "installed member a")
	restore()
	m.install("", 0, "warning: this revoked.crl lacks revocations")
}

func TestInstallScriptGivesASuccessorNoRevocationOfAMove(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	m := newScriptMachine(t)
	m.init("b=192.0.2.2", "c=192.0.2.3")
	m.init("--remove=a", "a=192.0.2.4")
	m.init("--remove=b", "b=192.0.2.5")
	m.write("prod/a/on-start", `cd ../.. && touch running && mkdir -p proc/net &&
		echo 0: - - 0A - - - 0 - 77 >proc/net/tcp`)
	for _, want := range []string{"revoked-joining.crl", "revoked.crl"} {
		m.install("", 0, "member a")
		if m.read("etc/kvorum/revoked.crl") != m.read("prod/a/"+want) {
			t.Errorf("the machine does not have %s", want)
		}
	}
}

func TestInstallScriptFromAnotherDirectory(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	m := newScriptMachine(t)
	m.install("--no-start", 0, "installed member a")
	must(t)(nil, os.RemoveAll(filepath.Join(m.dir, "prod")))
	m.init("a=192.0.2.2")
	m.install("", 1, "change listen-peer-urls", "already has member a")
	m.install("--force", 0, "change listen-peer-urls", "keep   memory-budget: 2GiB")
}

func TestInstallScriptKeepsArchiveKeys(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	m := newScriptMachine(t)
	lost, current := m.newArchiveKey(), m.newArchiveKey()
	m.write("prod/a/archive.key", lost)
	m.install("--no-start", 0, "installed member a")
	m.write("prod/a/archive.key", current)
	for range 2 {
		m.install("--force", 0, "kept this machine's archive keys")
		want := current + "\n# kvorum: next-key-decrypts-only\n" + lost
		if m.read("etc/kvorum/archive.key") != want {
			t.Fatal("the machine lacks a key, or encrypts for the earlier one")
		}
	}
}

// A directory that is restored from a backup may predate the rotation of a leaked key.
func TestInstallScriptDoesNotReactivateAnArchiveKey(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	m := newScriptMachine(t)
	const retired = "#kvorum: next-key-decrypts-only (leaked)\n"
	leaked, current := m.newArchiveKey(), m.newArchiveKey()
	m.write("prod/a/archive.key", retired+leaked+current)
	m.install("--no-start", 0, "installed member a")
	m.install("--force", 0, "configured member a")

	m.write("prod/a/archive.key", leaked)
	m.install("", 0, "updated the certificates", "did not install archive.key")
	m.install("--force", 1, "--rotate-archive-key")
	if m.read("etc/kvorum/archive.key") != retired+leaked+current {
		t.Fatal("the machine's key file has changed")
	}

	m.write("prod/a/archive.key", retired+leaked+m.newArchiveKey())
	m.install("--force", 0, "kept this machine's archive keys")
}

func TestInstallScriptSkipsNoStepOfARotation(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	m := newScriptMachine(t)
	m.install("--no-start", 0, "installed member a")
	m.write("running", "")
	for _, step := range []string{"trust", "switch", "finish", "trust"} {
		m.init("--rotate-ca=" + step)
		m.install("", 0, "updated the certificates")
	}
	m.init("--rotate-ca=switch")
	m.init("--rotate-ca=finish")
	for _, options := range []string{"", "--force"} {
		m.install(options, 1, "another CA than the running member", "systemctl stop kvorum")
	}
	must(t)(nil, os.Remove(filepath.Join(m.dir, "running")))
	m.install("", 0, "updated the certificates")
}

func TestInstallScriptReportsAFailedStart(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	m := newScriptMachine(t)
	for range 2 { // the second run must not pass for an update
		m.install("", 1, "from the journal", "member a did not start", "run this script again")
	}
	m.write("prod/a/on-start", "mkdir -p ../../var/lib/kvorum/data")
	for _, options := range []string{"", "", "--force"} { // nor does a data directory change that
		m.install(options, 1, "member a did not start", "run this script again")
	}
	m.write("prod/a/on-start", `cd ../.. && touch running && mkdir -p proc/net &&
		echo 0: - - 0A - - - 0 - 77 >proc/net/tcp`)
	m.install("", 0, "installed and started member a")
	must(t)(nil, os.Remove(filepath.Join(m.dir, "enabled")))
	must(t)(nil, os.Remove(filepath.Join(m.dir, "running")))
	m.install("", 0, "updated the certificates") // of a member that was stopped on purpose
}

func TestInstallScriptDoesNotRetryAfterTheOperatorsStart(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	for _, evidence := range []string{"running", "enabled", "var/lib/kvorum/data/log"} {
		m := newScriptMachine(t)
		m.write("prod/a/on-start", "mkdir -p ../../var/lib/kvorum/data")
		m.install("", 1, "member a did not start")
		m.write(evidence, "")
		later := time.Now().Add(time.Hour)
		must(t)(nil, os.Chtimes(filepath.Join(m.dir, evidence), later, later))
		m.install("", 0, "updated the certificates")
		must(t)(nil, os.Remove(filepath.Join(m.dir, evidence)))
		m.install("", 0, "updated the certificates")
	}
}

func TestInitArguments(t *testing.T) {
	dir := t.TempDir()
	expect(t, 0, []string{"init", dir, "kv1.example.com=kv1.example.com:2380", "--valid-for=90d"},
		"sh kv1.example.com/install.sh\n")
	r := runLine(t, "", "init", dir, "kv1.example.com=kv1.example.com:2380")
	if !strings.Contains(r.String(), "PORT is the client port") {
		t.Error("no warning:", r)
	}
	r = runLine(t, "", "init", dir, "--valid-for=365")
	if r.status != exitUsage || !strings.Contains(r.String(), "such as 365d") {
		t.Error(r)
	}
	expect(t, exitUsage, []string{"init", dir, "ca.key=10.0.0.2"})
	expect(t, 0, []string{"init", dir, "--remove=kv1.example.com", "b=10.0.0.2"},
		"--initial-cluster b=https://10.0.0.2:2380")
}

// backUp copies the directory prod. The function that it returns goes back to the copy.
func (m scriptMachine) backUp() (restore func()) {
	prod, backup := filepath.Join(m.dir, "prod"), m.t.TempDir()
	must(m.t)(nil, os.CopyFS(backup, os.DirFS(prod)))
	return func() {
		must(m.t)(nil, os.RemoveAll(prod))
		must(m.t)(nil, os.CopyFS(prod, os.DirFS(backup)))
	}
}

func TestInstallScriptRejectsRevokedCertificates(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	m := newScriptMachine(t)
	m.install("--no-start", 0, "installed member a")
	restore := m.backUp()
	m.init("--remove=a", "a=192.0.2.1")
	m.install("", 0, "updated the certificates")
	current := m.read("etc/kvorum/peer.crt")
	restore()
	m.init("--renew")
	for _, options := range []string{"", "--force"} {
		m.install(options, 1, "peer.crt is revoked", "outdated copy", "--rebuild-from")
	}
	if m.read("etc/kvorum/peer.crt") != current {
		t.Error("a revoked certificate was installed")
	}
}

func TestInstallScriptRejectsRetiredCAs(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	m := newScriptMachine(t)
	m.install("--no-start", 0, "installed member a")
	var earlierSteps []func()
	for _, step := range []string{"trust", "switch", "finish"} {
		earlierSteps = append(earlierSteps, m.backUp())
		m.init("--rotate-ca=" + step)
		m.install("", 0, "updated the certificates")
	}
	for _, restore := range earlierSteps {
		restore()
		m.install("--force", 1, "a CA that a rotation has retired", "/etc/kvorum/retired-cas")
	}
	must(t)(nil, os.Remove(filepath.Join(m.dir, "etc/kvorum/retired-cas")))
	m.install("", 0, "updated the certificates")
}

func TestInitStepsForCredentials(t *testing.T) {
	t.Chdir(t.TempDir())
	line := func(text string) []string { return strings.Fields("init " + text) }
	expect(t, 0, line("prod a=10.0.0.1 b=10.0.0.2 c=10.0.0.3 --archive=/mnt/kv --client=app"))
	expect(t, 0, line("prod --rotate-archive-key"), "a/install.sh --force\n")

	r := runLine(t, "", line("prod --remove=b --remove=c b=10.0.0.2 c=10.0.0.3")...)
	order := regexp.MustCompile(`(?s)b/install.sh.*c/install.sh.*a/install.sh`)
	if r.status != 0 || !order.MatchString(r.out) {
		t.Error("the members with new keys do not come first:", r)
	}

	for _, name := range []string{"a", "b", "c"} {
		must(t)(nil, os.CopyFS("saved/"+name, os.DirFS("prod/"+name)))
	}
	expect(t, 0, line("rebuilt --rebuild-from=saved --client=app"))
	for _, step := range []string{"switch", "finish"} {
		r = runLine(t, "", line("rebuilt --remove=app --client=app")...)
		if r.status != exitFailure || strings.Contains(r.out, "Revoked the certificates") ||
			!strings.Contains(r.String(), "from before the rebuild, which are still valid") {
			t.Errorf("before the step %s: %v", step, r)
		}
		expect(t, 0, line("rebuilt --rotate-ca="+step))
	}
	expect(t, 0, line("rebuilt --remove=app"), "Revoked the certificates of app.")
}
