package kubernetes

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/lab/harness/rollout"
)

// TestMembers applies the manifest, then scales and upgrades the cluster under a write load with
// the commands in docs/operations/kubernetes.md.
func TestMembers(t *testing.T) {
	p := startPlane(t)
	if p == nil {
		return
	}
	p.createPeerSecret()
	began := time.Now()
	p.mustKubectl("apply", "-f", "deploy/kubernetes/kvorum.yaml")
	defer p.logs()
	rollout.Run(t, statefulSet{p, "kvorum"}, "kvorum", began, client.Config{})
	p.checkPermissions("kvorum-0", "kvorum")
}

// createPeerSecret runs the commands at the top of the manifest that create its certificate.
func (p *plane) createPeerSecret() {
	manifest, err := os.ReadFile("../../../deploy/kubernetes/kvorum.yaml")
	must(p.t, err)
	commands := regexp.MustCompile(`(?s)openssl req.*ca.crt=tls.crt`).Find(manifest)
	script := fmt.Sprintf("cd %s; PATH=%s:$PATH\n%s", p.t.TempDir(), *programs,
		strings.ReplaceAll(string(commands), "\n#", "\n"))
	_, err = p.command("/bin/sh", []string{"-ec", script})
	must(p.t, err)
}

// statefulSet is a rollout.Set managed by the real controller.
type statefulSet struct {
	*plane
	name string
}

func (s statefulSet) Scale(replicas int) error {
	if _, err := s.kubectl("scale", "statefulset", s.name, "--replicas",
		fmt.Sprint(replicas)); err != nil {
		return err
	}
	return s.awaitScaled(replicas)
}

// awaitScaled waits until the set has exactly the given number of pods.
func (s statefulSet) awaitScaled(replicas int) error {
	_, err := s.kubectl("wait", "statefulset/"+s.name, "--timeout="+stepTimeout.String(),
		fmt.Sprintf("--for=jsonpath={.status.replicas}=%d", replicas))
	return err
}

func (s statefulSet) AwaitReady() error {
	_, err := s.kubectl("rollout", "status", "statefulset/"+s.name, "--timeout="+stepTimeout.String())
	return err
}

func (s statefulSet) Upgrade() error {
	if _, err := s.kubectl("rollout", "restart", "statefulset/"+s.name); err != nil {
		return err
	}
	return s.AwaitReady()
}

// checkPermissions checks that a pod's token can read its own StatefulSet but cannot list
// StatefulSets or secrets.
func (p *plane) checkPermissions(pod, set string) {
	p.t.Helper()
	var token []byte
	for name, dir := range p.agent.pod(pod).Volumes {
		if strings.HasPrefix(name, "kube-api-access-") {
			var err error
			token, err = os.ReadFile(filepath.Join(dir, "token"))
			must(p.t, err)
		}
	}
	c, err := kubernetes.NewForConfig(&rest.Config{
		Host: "https://127.0.0.1:" + apiPort, BearerToken: string(token),
		TLSClientConfig: rest.TLSClientConfig{CAFile: p.file("ca.crt")},
	})
	must(p.t, err)
	ctx, sets := p.t.Context(), c.AppsV1().StatefulSets("default")
	if _, err := sets.Get(ctx, set, meta.GetOptions{}); err != nil {
		p.t.Errorf("%s may not read its StatefulSet: %v", pod, err)
	}
	if _, err := sets.List(ctx, meta.ListOptions{}); err == nil {
		p.t.Errorf("%s may read all StatefulSets", pod)
	}
	if _, err := c.CoreV1().Secrets("default").List(ctx, meta.ListOptions{}); err == nil {
		p.t.Errorf("%s may read secrets", pod)
	}
}

// logs prints the pods' logs if the test failed.
func (p *plane) logs() {
	files, _ := filepath.Glob(p.agent.node.Log("default", "*"))
	for _, f := range files {
		if text, _ := os.ReadFile(f); p.t.Failed() {
			p.t.Logf("%s:\n%s", filepath.Base(f), text)
		}
	}
}

// TestMissingRole checks that RBAC is enforced and that a member without its role logs the missing
// permission.
func TestMissingRole(t *testing.T) {
	p := startPlane(t)
	if p == nil {
		return
	}
	p.createPeerSecret()
	p.mustKubectl("apply", "-f", "deploy/kubernetes/kvorum.yaml")
	defer p.logs()
	must(t, statefulSet{p, "kvorum"}.AwaitReady())
	p.mustKubectl("delete", "rolebinding", "kvorum")
	p.mustKubectl("delete", "pod", "kvorum-0")
	until(t, "a member logs that it cannot read its StatefulSet", func(context.Context) bool {
		text, _ := os.ReadFile(p.agent.node.Log("default", "kvorum-0"))
		return strings.Contains(string(text), "grant the pod's service account the get permission")
	})
}
