package examples

import (
	"bufio"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/kvorum/kvorum/internal/util/procgroup"
)

// scriptVariable passes shell commands to a copy of the test binary in a private network namespace.
const scriptVariable = "EXAMPLES_TEST_SCRIPT"

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "docker" {
		if err := runDocker(os.Args[1:]); err != nil {
			println(err.Error())
			os.Exit(1)
		}
		return
	}
	if commands := os.Getenv(scriptVariable); commands != "" {
		err := errors.Join(raiseLoopback(), procgroup.Exec("/bin/sh",
			[]string{"sh", "-eu", "-c", commands}, os.Environ()))
		println(err.Error())
		os.Exit(1)
	}
	os.Exit(runInExamples(m))
}

func raiseLoopback() error {
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(s)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(s, unix.SIOCSIFFLAGS, lo)
}

// inNetwork runs commands in a private network namespace, so that they can use fixed ports. The
// shell is PID 1 of its namespace, so all its children exit with it, and it exits with this
// process.
func inNetwork(ctx context.Context, t *testing.T, commands string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	prepare := func(ctx context.Context, commands string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, self)
		cmd.Env = append(os.Environ(), scriptVariable+"="+commands)
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Setpgid: true, Pdeathsig: syscall.SIGKILL,
			Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID,
		}
		// In a user namespace, root would lose access to a checkout in another user's home.
		if attr := cmd.SysProcAttr; os.Getuid() != 0 {
			attr.Cloneflags |= syscall.CLONE_NEWUSER
			attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
			attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
		}
		return cmd
	}
	if out, err := prepare(ctx, "true").CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: cannot create a network namespace: %v %s", err, out)
	}
	return prepare(ctx, commands)
}

// killedVariable marks the child process that TestNetworkEndsWithItsTest kills.
const killedVariable = "EXAMPLES_TEST_KILLED"

// TestNetworkEndsWithItsTest checks that killing a test also kills the processes in its namespace.
// They all inherit a pipe, which closes when the last one exits.
func TestNetworkEndsWithItsTest(t *testing.T) {
	if os.Getenv(killedVariable) != "" {
		cmd := inNetwork(t.Context(), t, "echo up; sleep 600 & wait")
		cmd.Stdout = os.Stdout
		t.Fatal(cmd.Run())
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), killedVariable+"=1")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for lines.Scan() && lines.Text() != "up" {
	}
	if lines.Text() != "up" {
		t.Skip("SKIPPED: cannot create a network namespace")
	}
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	for lines.Scan() {
	}
	_ = cmd.Wait()
}
