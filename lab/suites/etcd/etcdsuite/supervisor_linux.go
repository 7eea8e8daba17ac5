package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// namespaces isolates a test's network, because etcd's tests use fixed ports, and its processes, so
// that they all exit with the supervisor, which is PID 1.
const namespaces = unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWNS

// sandboxAttr returns nil if namespaces are unavailable.
func sandboxAttr() *syscall.SysProcAttr { return allowed() }

var allowed = sync.OnceValue(func() *syscall.SysProcAttr {
	attributes := &syscall.SysProcAttr{Cloneflags: namespaces, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		attributes.Cloneflags |= unix.CLONE_NEWUSER
		attributes.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		attributes.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	self, err := os.Executable()
	if err != nil {
		return nil
	}
	try := exec.Command(self, supervisorArg, "true")
	try.SysProcAttr = attributes
	if out, err := try.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr,
			"etcdsuite: cannot create network namespaces (%v %s): running the tests "+
				"sequentially, on ports from 20000\n", err, out)
		return nil
	}
	return attributes
})

// parallelism returns 1 if the tests have to share a network.
func parallelism(asked int) int {
	if allowed() == nil {
		return 1
	}
	return asked
}

// network brings up the loopback device and adds a second address and a default route through it,
// because some tests look up the host's external address.
var network = [][]string{
	{"link", "set", "lo", "up"},
	{"address", "add", "192.0.2.1/32", "dev", "lo"}, // TEST-NET-1
	{"route", "add", "default", "dev", "lo"},
}

// setUpSandbox configures the supervisor's network and mounts a /proc for its PID namespace.
func setUpSandbox() error {
	if os.Getpid() != 1 {
		return nil // running without namespaces
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("failed to make mounts private: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	for _, args := range network {
		if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w %s", strings.Join(args, " "), err, out)
		}
	}
	return nil
}
