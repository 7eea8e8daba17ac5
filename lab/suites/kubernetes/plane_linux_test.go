package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

const (
	apiPort = "6443"
	// adminToken authenticates the control plane components and the test. Pods have their own
	// tokens.
	adminToken = "admin-of-the-test"
	issuer     = "https://kubernetes.default.svc"
)

// plane is a Kubernetes control plane backed by a Kvorum cluster, with a fake node.
type plane struct {
	t      *testing.T
	dir    string
	config string // kubeconfig for kubectl and helm
	client *kubernetes.Clientset
	agent  *agent
}

// startPlane reruns the calling test in isolation and starts Kubernetes there. It returns nil in
// the outer run.
func startPlane(t *testing.T) *plane {
	t.Helper()
	if *programs == "" {
		t.Skip("needs the Kubernetes binaries; run make suite NAME=test-kube-cluster")
	}
	if !fakekubelet.Isolate(t, testTimeout) {
		return nil
	}
	began := time.Now()
	p := &plane{t: t, dir: t.TempDir()}
	p.config = p.file("kubeconfig")
	must(t, errors.Join(os.Setenv("HOME", p.dir), os.Setenv("KUBECONFIG", p.config)))
	storage, err := procs.Start(t.Context(), procs.Config{
		System: procs.Kvorum(filepath.Join(*bin, "kvorum")), Size: 3,
		Dir: filepath.Join(p.dir, "storage"),
	})
	must(t, err)
	t.Cleanup(storage.Kill)
	p.startAPI(storage.Endpoints(), apiPort)
	p.restrict()
	p.start("kube-controller-manager", "--service-account-private-key-file="+p.file("sa.key"),
		"--root-ca-file="+p.file("ca.crt"), "--controllers=*,-node-lifecycle-controller")
	p.start("kube-scheduler")
	p.agent = startAgent(t, p)
	t.Logf("Kubernetes started in %v", time.Since(began).Round(time.Millisecond))
	return p
}

func (p *plane) file(name string) string { return filepath.Join(p.dir, name) }

// startAPI starts the API server, and waits until it is ready.
func (p *plane) startAPI(storage []string, port string, flags ...string) {
	ca := certtest.NewAuthority(p.t, p.dir, "ca")
	own := ca.Issue("api", "kube-apiserver", "127.0.0.1", "10.0.0.1", fakekubelet.NodeAddress)
	accounts := ca.Issue("sa", "accounts")
	must(p.t, os.WriteFile(p.file("tokens"), []byte(adminToken+",admin,admin,system:masters\n"),
		0o600))
	must(p.t, os.WriteFile(p.config, fmt.Appendf(nil, `apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://127.0.0.1:%s", certificate-authority: %s}}]
users: [{name: admin, user: {token: %s}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
`, port, ca.File, adminToken), 0o600))
	api := p.run("kube-apiserver", append(flags,
		"--etcd-servers=http://"+strings.Join(storage, ",http://"),
		"--secure-port="+port, "--advertise-address="+fakekubelet.NodeAddress,
		"--service-cluster-ip-range=10.0.0.0/16", "--authorization-mode=RBAC",
		"--token-auth-file="+p.file("tokens"),
		"--tls-cert-file="+own.Cert, "--tls-private-key-file="+own.Key,
		"--service-account-issuer="+issuer, "--service-account-key-file="+accounts.Key,
		"--service-account-signing-key-file="+accounts.Key, "--shutdown-delay-duration=0")...)
	config, err := clientcmd.BuildConfigFromFlags("", p.config)
	must(p.t, err)
	config.QPS, config.Burst = 500, 1000
	p.client, err = kubernetes.NewForConfig(config)
	must(p.t, err)
	until(p.t, "the API server is ready", func(ctx context.Context) bool {
		if !api.Running() {
			p.t.Fatalf("the API server exited: %s", api.LogTail())
		}
		_, err := p.client.Discovery().RESTClient().Get().AbsPath("/readyz").DoRaw(ctx)
		return err == nil
	})
}

// restrict enforces the restricted Pod Security Standard and enables its warnings.
func (p *plane) restrict() {
	const label = `{"metadata":{"labels":{"pod-security.kubernetes.io/enforce":"restricted",
		"pod-security.kubernetes.io/warn":"restricted"}}}`
	until(p.t, "the default namespace is labeled as restricted", func(ctx context.Context) bool {
		_, err := p.client.CoreV1().Namespaces().Patch(ctx, "default", types.MergePatchType,
			[]byte(label), meta.PatchOptions{})
		return err == nil
	})
}

// start starts a control plane component that connects to the API server.
func (p *plane) start(name string, flags ...string) {
	p.run(name, append([]string{
		"--kubeconfig=" + p.config, "--leader-elect=false", "--secure-port=0",
	}, flags...)...)
}

// run runs a Kubernetes binary until the test ends.
func (p *plane) run(name string, flags ...string) *procs.Member {
	m := &procs.Member{
		Name: name, Log: p.file(name + ".log"),
		Command: append([]string{filepath.Join(*programs, name)}, flags...),
	}
	must(p.t, m.Start())
	p.t.Cleanup(func() {
		if p.t.Failed() {
			p.t.Logf("%s: %s", name, m.LogTail())
		}
		_ = m.Kill() // It may have exited already.
	})
	return m
}

func (p *plane) kubectl(args ...string) (string, error) {
	return p.command(filepath.Join(*programs, "kubectl"), args)
}

func (p *plane) mustKubectl(args ...string) string {
	p.t.Helper()
	out, err := p.kubectl(args...)
	must(p.t, err)
	return out
}

// command runs a program in the repository root.
func (p *plane) command(program string, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), stepTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = filepath.Join("..", "..", "..")
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w: %s", filepath.Base(program), strings.Join(args, " "), err, out)
	}
	return string(out), err
}
