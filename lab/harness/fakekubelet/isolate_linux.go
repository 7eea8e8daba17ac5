package fakekubelet

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// isolatedVariable is set in a test process that runs in its own namespaces.
	isolatedVariable = "KUBELET_TEST_ALONE"
	// maxUsers is the number of user IDs mapped into the namespace. Only root can map more than
	// one.
	maxUsers = 1 << 16
)

// Main must be the first call in the TestMain of a package that runs pods. The test binary
// re-executes itself to set up the node and the containers.
func Main() {
	var err error
	if text := os.Getenv(containerVariable); text != "" {
		err = enterContainer(text) // returns only on failure
	} else if os.Getenv(isolatedVariable) != "" {
		err = setUpNode()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// Isolate reruns the calling test with the same flags in new user, network, PID and mount
// namespaces, and reports whether this process is that rerun. All of the rerun's processes exit
// with it, at the latest after the timeout.
func Isolate(t *testing.T, timeout time.Duration) bool {
	t.Helper()
	if os.Getenv(isolatedVariable) != "" {
		return true
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if out, err := isolatedCommand(ctx, "NoTest").CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: cannot create namespaces: %v %s", err, out)
	}
	again := isolatedCommand(ctx, t.Name(), "-test.v", "-test.timeout="+timeout.String())
	again.Stdout, again.Stderr = os.Stdout, os.Stderr
	if err := again.Run(); err != nil {
		t.Errorf("the isolated test run failed: %v", err)
	}
	return false
}

func isolatedCommand(ctx context.Context, test string, flags ...string) *exec.Cmd {
	flags = append(flags, "-test.run=^"+test+"$")
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			flags = append(flags, "-"+f.Name+"="+f.Value.String())
		}
	})
	cmd := exec.CommandContext(ctx, "/proc/self/exe", flags...)
	cmd.Env = append(os.Environ(), isolatedVariable+"=1", "GODEBUG=netdns=go")
	users := 1
	if os.Getuid() == 0 {
		users = maxUsers
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID |
			syscall.CLONE_NEWNS,
		UidMappings:                []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: users}},
		GidMappings:                []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: users}},
		GidMappingsEnableSetgroups: users > 1,
		Pdeathsig:                  syscall.SIGKILL,
	}
	return cmd
}

// setUpNode creates the node's network and replaces resolv.conf for this process and its children.
func setUpNode() error {
	for _, name := range []string{"http_proxy", "https_proxy", "all_proxy"} {
		err := errors.Join(os.Unsetenv(name), os.Unsetenv(strings.ToUpper(name)))
		if err != nil { // a proxy would be unreachable from this namespace
			return err
		}
	}
	names, err := os.CreateTemp("", "resolv.conf")
	if err != nil {
		return err
	}
	defer os.Remove(names.Name())
	_, err = names.WriteString(resolver("default"))
	return errors.Join(err, names.Close(),
		unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""),
		unix.Mount(names.Name(), "/etc/resolv.conf", "", unix.MS_BIND, ""),
		ip(nil, "link set lo up",
			"route add local "+services+" dev lo",
			"link add "+bridge+" address "+bridgeHardware+" type bridge",
			"addr add "+NodeAddress+"/16 dev "+bridge,
			"link set "+bridge+" up"))
}

// resolver returns the resolv.conf for a Kubernetes namespace.
func resolver(namespace string) string {
	return "nameserver " + NodeAddress + "\nsearch " + namespace +
		".svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n"
}
