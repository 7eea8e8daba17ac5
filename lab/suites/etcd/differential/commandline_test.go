package differential

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
)

// servers returns the paths of etcd and of the subject, symlinked as "etcd".
func servers(t *testing.T) map[string]string {
	t.Helper()
	link := filepath.Join(t.TempDir(), "etcd")
	if err := os.Symlink(shared.subject[0], link); err != nil {
		t.Fatal(err)
	}
	return map[string]string{"etcd": shared.etcd[0], "subject": link}
}

// programTimeout bounds a command that is expected to exit.
const programTimeout = 20 * time.Second

// runProgram runs a command to completion with only PATH and env in its environment.
func runProgram(
	t *testing.T, program string, env []string, args ...string,
) (status int, out string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), programTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH")}, env...)
	cmd.Dir = t.TempDir()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil && !errors.As(err, new(*exec.ExitError)) {
		t.Fatal(err)
	}
	if ctx.Err() != nil {
		t.Fatalf("%s %v did not exit:\n%s%s", program, args, stdout.String(), stderr.String())
	}
	return cmd.ProcessState.ExitCode(), stdout.String()
}

var gitSHA = regexp.MustCompile(`(?m)^Git SHA: .*$`)

// TestCommandLinesThatExit compares the exit status and standard output of command lines that start
// no server.
func TestCommandLinesThatExit(t *testing.T) {
	var sides = make(map[string][]step)
	for name, program := range servers(t) {
		for _, line := range []string{
			"--version", "-version", "--version=true --name=x",
			"--no-such-flag", "--no-such-flag=1", "--heartbeat-interval=x", "--enable-pprof=maybe",
			"--name", "--max-concurrent-streams=-1",
			"--listen-peer-urls=ftp://127.0.0.1:1", "--listen-client-urls=http://127.0.0.1",
			"--initial-cluster-state=old",
			"--feature-gates=NoSuchGate=true", "--feature-gates=InitialCorruptCheck",
			"serve", "--name=x more",
			"--heartbeat-interval=500", "--election-timeout=60000", "--election-timeout=0",
			"--heartbeat-interval=0",
			"--listen-client-urls=http://127.0.0.1:1", "--config-file=no-such-file",
			"--auto-compaction-mode=never", "--compact-hash-check-time=0s",
			"--tls-min-version=TLS1.1", "--tls-min-version=TLS1.3 --tls-max-version=TLS1.2",
			"--tls-min-version=TLS1.3 --cipher-suites=TLS_AES_128_GCM_SHA256",
			"--logger=capnslog", "--log-format=xml", "--log-outputs=default,stderr",
			"--enable-log-rotation",
			"--feature-gates=LeaseCheckpointPersist=true",
			"--initial-cluster=other=http://localhost:2380",
		} {
			status, out := runProgram(t, program, nil, strings.Fields(line)...)
			s := step{
				request: line,
				response: fmt.Sprintf("exit %d\n%s", status,
					gitSHA.ReplaceAllString(out, "Git SHA: X")),
			}
			sides[name] = append(sides[name], s)
		}
		status, _ := runProgram(t, program, []string{"ETCD_HEARTBEAT_INTERVAL=x"})
		sides[name] = append(sides[name], step{
			request: "ETCD_HEARTBEAT_INTERVAL=x", response: fmt.Sprint("exit ", status),
		})
		status, _ = runProgram(t, program, nil, "--help")
		sides[name] = append(sides[name],
			step{request: "--help", response: fmt.Sprint("exit ", status)})
	}
	compareSteps(t, sides["etcd"], sides["subject"])
}

// TestHelpListsEtcdFlags checks that the subject's help lists every flag in etcd's help.
func TestHelpListsEtcdFlags(t *testing.T) {
	flag := regexp.MustCompile(`(?m)^  --([a-z0-9-]+)`)
	names := make(map[string][]string)
	for name, program := range servers(t) {
		_, out := runProgram(t, program, nil, "--help")
		for _, m := range flag.FindAllStringSubmatch(out, -1) {
			names[name] = append(names[name], m[1])
		}
	}
	if len(names["etcd"]) < 80 {
		t.Fatalf("etcd's help lists %d flags", len(names["etcd"]))
	}
	for _, name := range names["etcd"] {
		// etcd 3.7 still documents these two flags but no longer accepts them.
		if name != "discovery" && name != "discovery-proxy" &&
			!slices.Contains(names["subject"], name) {
			t.Errorf("--%s is not in the help", name)
		}
	}
}

// startProgram starts a member and waits until it is ready. stop sends SIGTERM and returns the exit
// error.
func startProgram(t *testing.T, program string, args ...string) (stop func() error) {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	cmd.Dir = t.TempDir()
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	timer := time.AfterFunc(harness.DefaultPoll.Timeout, func() { _ = cmd.Process.Kill() })
	defer timer.Stop()
	var log strings.Builder
	lines := bufio.NewScanner(stderr)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		log.WriteString(lines.Text() + "\n")
		if strings.Contains(lines.Text(), "ready to serve client requests") {
			go func() { _, _ = io.Copy(io.Discard, stderr) }()
			return func() error {
				if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
					return err
				}
				return cmd.Wait()
			}
		}
	}
	t.Fatalf("%s exited:\n%s", program, log.String())
	return nil
}

// TestKubeadmFlags starts both servers with kubeadm's flags and certificates and runs etcdctl over
// TLS. Kvorum is also started with the 3.6 names of two flags.
func TestKubeadmFlags(t *testing.T) {
	t.Parallel()
	sides := make(map[string][]step)
	for name, program := range servers(t) {
		dir := t.TempDir()
		ca := newAuthority(t, dir)
		serverCert, serverKey := ca.issue("server", "127.0.0.1")
		peerCert, peerKey := ca.issue("peer", "127.0.0.1")
		clientCert, clientKey := ca.issue("healthcheck-client")
		caFile := filepath.Join(dir, "ca.crt")
		ports := harness.Ports(t, 3)
		client, peer, metrics := "https://"+ports[0], "https://"+ports[1], "http://"+ports[2]
		flags := []string{
			"--advertise-client-urls=" + client, "--cert-file=" + serverCert,
			"--client-cert-auth=true", "--data-dir=" + filepath.Join(dir, "data"),
			"--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s",
			"--initial-advertise-peer-urls=" + peer, "--initial-cluster=cp=" + peer,
			"--initial-cluster-state=new", "--key-file=" + serverKey,
			"--listen-client-urls=" + client, "--listen-metrics-urls=" + metrics,
			"--listen-peer-urls=" + peer, "--name=cp", "--peer-cert-file=" + peerCert,
			"--peer-client-cert-auth=true", "--peer-key-file=" + peerKey,
			"--peer-trusted-ca-file=" + caFile, "--snapshot-count=10000",
			"--trusted-ca-file=" + caFile,
		}
		stop := startProgram(t, program, flags...)
		with := []string{
			"--endpoints=" + client, "--cacert=" + caFile, "--cert=" + clientCert,
			"--key=" + clientKey,
		}
		for _, line := range []string{
			"put k v", "get k", "get k -w fields", "endpoint health", "del k", "get missing", "txn",
		} {
			sides[name] = append(sides[name], etcdctlStep(t, line, client, with))
		}
		// without a CA; without a client certificate
		for _, less := range [][]string{with[:1], with[:2]} {
			s := etcdctlStep(t, "get k", client, less)
			s.response, _, _ = strings.Cut(s.response, "\n")
			sides[name] = append(sides[name], s)
		}
		err := stop()
		sides[name] = append(sides[name], step{
			request:  "SIGTERM",
			response: fmt.Sprint(err == nil || !shared.subjectIsKvorum || name == "etcd"),
		})
		if name == "subject" && shared.subjectIsKvorum { // etcd 3.7 no longer accepts the 3.6 names
			flags[4], flags[5] = "--experimental-initial-corrupt-check=true",
				"--experimental-watch-progress-notify-interval=5s"
			again := startProgram(t, program, flags...)
			if s := etcdctlStep(t, "put k w", client, with); !strings.HasPrefix(s.response,
				"exit 0") {
				t.Errorf("after a restart with 3.6's spellings: %s", s.response)
			}
			if err := again(); err != nil {
				t.Errorf("SIGTERM: %v", err)
			}
		}
	}
	compareSteps(t, sides["etcd"], sides["subject"])
}

var (
	fieldNumber = regexp.MustCompile(`"(ClusterID|MemberID|RaftTerm)" : \d+`)
	healthTime  = regexp.MustCompile(`took = \S+`)
)

// etcdctlStep runs etcdctl and masks the cluster-specific parts of its output.
func etcdctlStep(t *testing.T, line, client string, with []string) step {
	t.Helper()
	var stdout, stderr bytes.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), etcdctlTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, shared.etcdctl,
		append(append([]string{"--command-timeout=3s", "--dial-timeout=1s"}, with...),
			strings.Fields(line)...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil && !errors.As(err, new(*exec.ExitError)) {
		t.Fatal(err)
	}
	answer := strings.ReplaceAll(stdout.String()+stderr.String(), client, "CLIENT")
	answer = healthTime.ReplaceAllString(fieldNumber.ReplaceAllString(answer, `"$1" : N`),
		"took = T")
	return step{
		request:  "etcdctl " + line,
		response: fmt.Sprintf("exit %d\n%s", cmd.ProcessState.ExitCode(), answer),
	}
}
