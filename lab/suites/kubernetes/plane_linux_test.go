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

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
	"github.com/kvorum/kvorum/lab/harness/kube"
)

const apiPort = "6443"

// plane is a Kubernetes control plane backed by a Kvorum cluster, with a fake node.
type plane struct {
	t      *testing.T
	dir    string
	config string // kubeconfig for kubectl and helm
	client *kubernetes.Clientset
	agent  *agent
	api    *kube.APIServer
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
	storage := startStorage(t, kvorumStorage(), 3)
	p.startAPI(storage.Addresses(), apiPort)
	p.restrict()
	p.start("kube-controller-manager", "--controllers=*,-node-lifecycle-controller")
	p.start("kube-scheduler")
	p.agent = startAgent(t, p)
	t.Logf("Kubernetes started in %v", time.Since(began).Round(time.Millisecond))
	return p
}

func (p *plane) file(name string) string { return filepath.Join(p.dir, name) }

// startAPI starts the API server, and waits until it is ready.
func (p *plane) startAPI(storage []string, port string, flags ...string) {
	var err error
	p.api, err = kube.Start(p.t.Context(), p.t, kube.Config{
		Program: filepath.Join(*programs, "kube-apiserver"), Dir: p.dir, Port: port,
		Storage:   []string{"http://" + strings.Join(storage, ",http://")},
		Advertise: fakekubelet.NodeAddress, Flags: flags,
	})
	must(p.t, err)
	p.t.Cleanup(func() {
		for _, m := range p.api.Processes() {
			if p.t.Failed() {
				p.t.Logf("%s: %s", m.Name, m.LogTail())
			}
		}
		p.api.Close()
	})
	config, err := clientcmd.BuildConfigFromFlags("", p.config)
	must(p.t, err)
	config.QPS, config.Burst = 500, 1000
	p.client, err = kubernetes.NewForConfig(config)
	must(p.t, err)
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
	must(p.t, p.api.StartComponent(name, flags...))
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

// kvorumStorage returns the configuration of a Kvorum cluster for startStorage.
func kvorumStorage() harness.Config {
	return harness.Config{Program: []string{filepath.Join(*bin, "kvorum"), "serve"}}
}

// startStorage starts the cluster in which an API server stores its objects.
func startStorage(t *testing.T, cfg harness.Config, size int) *harness.Cluster {
	cfg.Size = size
	c := harness.NewCluster(t, cfg)
	c.StartReady(c.Members...)
	return c
}
