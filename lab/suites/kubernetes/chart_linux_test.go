package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/lab/harness/rollout"
)

const chart = "deploy/chart"

// TestHelm installs the chart with Helm in several configurations on one Kubernetes cluster.
func TestHelm(t *testing.T) {
	p := startPlane(t)
	if p == nil {
		return
	}
	defer p.logs()
	for _, c := range []struct {
		name string
		try  func(p *plane, r release)
	}{
		{"manual", tryManual}, {"secure", trySecure}, {"scenarios", tryScenarios},
		{"existing", tryExisting}, {"retained", tryRetained},
	} {
		t.Run(c.name, func(t *testing.T) {
			own := *p
			own.t = t
			c.try(&own, release{statefulSet{&own, c.name}})
			must(t, own.helm("uninstall", c.name))
		})
	}
}

func (p *plane) helm(args ...string) error {
	_, err := p.command(filepath.Join(*bin, "helm"), args)
	return err
}

// release is a StatefulSet installed by Helm.
type release struct{ statefulSet }

// install installs a three-member cluster.
func (r release) install(more ...string) {
	r.t.Helper()
	must(r.t, r.helm(append([]string{"install", r.name, chart, "--set", "image=" + registry},
		more...)...))
}

// set upgrades the release with new values.
func (r release) set(values string, more ...string) error {
	return r.helm(append([]string{
		"upgrade", r.name, chart, "--reset-then-reuse-values", "--set", values,
	}, more...)...)
}

func (r release) Scale(replicas int) error {
	return errors.Join(r.set(fmt.Sprint("replicas=", replicas)), r.awaitScaled(replicas))
}

func (r release) Upgrade() error {
	return errors.Join(r.set("flags.quota-backend-bytes=8589934592"), r.AwaitReady())
}

// kvorum runs a kvorum command outside the pods and returns its output.
func (r release) kvorum(args ...string) (string, error) {
	return r.command(filepath.Join(*bin, "kvorum"), args)
}

// tryManual scales, upgrades, uninstalls and reinstalls the cluster with the commands in
// docs/operations/kubernetes.md.
func tryManual(p *plane, r release) {
	began := time.Now()
	r.install()
	rollout.Run(p.t, r, r.name, began, client.Config{})

	// Helm preserves a count set by kubectl scale until the replicas value changes.
	must(p.t, r.statefulSet.Scale(3))
	must(p.t, r.set("podLabels.tried=yes"))
	must(p.t, r.awaitScaled(3))
	if err := r.set("replicas=4"); err == nil || !strings.Contains(err.Error(), ".spec.replicas") {
		p.t.Errorf("want a conflict on .spec.replicas after kubectl scale, got %v", err)
	}
	must(p.t, r.set("replicas=4", "--force-conflicts"))
	must(p.t, r.awaitScaled(4))
	must(p.t, r.AwaitReady())

	p.t.Setenv("KVORUM_ENDPOINTS", "http://"+r.name+":2379")
	_, err := r.kvorum("put", "greeting", "hello")
	must(p.t, err)
	must(p.t, r.helm("uninstall", r.name))
	p.mustKubectl("wait", "--for=delete", "pod", "--selector=app="+r.name)
	began = time.Now()
	r.install()
	until(p.t, "the data written before the reinstall is readable", func(context.Context) bool {
		out, err := r.kvorum("get", "greeting")
		return err == nil && strings.Contains(out, "hello")
	})
	p.t.Logf("reinstalled and read after %v", time.Since(began).Round(time.Millisecond))
}

// tryExisting protects the peer port of a running cluster, and then expands its volumes.
func tryExisting(p *plane, r release) {
	r.install("--set", "tls.peers=false")
	must(p.t, r.AwaitReady())
	p.t.Setenv("KVORUM_ENDPOINTS", "http://"+r.name+":2379")
	if err := r.set("tls.peers=true"); err == nil || !strings.Contains(err.Error(), "prepare") {
		p.t.Fatalf("a switch to TLS in one step: %v", err)
	}
	for _, step := range []string{"tls.peers=prepare", "tls.peers=true"} {
		must(p.t, r.set(step))
		must(p.t, r.AwaitReady())
	}
	r.awaitPeerTLS()

	must(p.t, r.statefulSet.Scale(5))
	must(p.t, r.AwaitReady())
	const spec = "--output=jsonpath={.spec.replicas} {.spec.template.spec}"
	before := p.mustKubectl("get", "statefulset", r.name, spec)
	p.mustKubectl("delete", "statefulset", r.name, "--cascade=orphan")
	must(p.t, r.set("storage.size=16Gi"))
	if after := p.mustKubectl("get", "statefulset", r.name, spec); after != before {
		p.t.Errorf("the expansion changed the members from\n%s\nto\n%s", before, after)
	}
	must(p.t, r.AwaitReady())
	_, err := r.kvorum("put", "greeting", "hello")
	must(p.t, err)
}

// tryRetained installs the chart on the volumes of a cluster without TLS, whose settings are lost.
func tryRetained(p *plane, r release) {
	r.install("--set", "tls.peers=false")
	must(p.t, r.AwaitReady())
	p.t.Setenv("KVORUM_ENDPOINTS", "http://"+r.name+":2379")
	must(p.t, r.helm("uninstall", r.name))
	p.mustKubectl("wait", "--for=delete", "pod", "--selector=app="+r.name)
	p.mustKubectl("delete", "configmap", r.name+"-settings")
	r.install()
	must(p.t, r.AwaitReady())
	r.awaitPeerTLS()
}

func (r release) awaitPeerTLS() {
	until(r.t, "all peer URLs use TLS", func(context.Context) bool {
		out, err := r.kvorum("member", "list")
		return err == nil && strings.Count(out, "https://") == 3
	})
}

// trySecure scales and upgrades a cluster with TLS and authentication enabled.
func trySecure(p *plane, r release) {
	dir := p.t.TempDir()
	ca := certtest.NewAuthority(p.t, dir, "ca")
	var names []string
	for _, service := range []string{r.name, r.name + "-members"} {
		names = append(names, service, service+".default", service+".default.svc")
	}
	pair := ca.Issue("tls", "members",
		append(names, "*."+r.name+"-members.default.svc", "localhost")...)
	p.mustKubectl("create", "secret", "generic", "certificates", "--from-file="+ca.File,
		"--from-file="+pair.Cert, "--from-file="+pair.Key)
	p.mustKubectl("create", "secret", "generic", "kvorum-root",
		"--from-literal=user=root:secret")
	began := time.Now()
	r.install("--set", "tls.secret=certificates,tls.clientCertAuth=true,joinUserSecret=kvorum-root")
	must(p.t, r.AwaitReady())

	at := "https://" + r.name + ":2379"
	for name, value := range map[string]string{
		"ENDPOINTS": at, "CACERT": ca.File, "CERT": pair.Cert, "KEY": pair.Key,
	} {
		p.t.Setenv("KVORUM_"+name, value)
	}
	for _, line := range []string{
		"user add root:secret", "user grant-role root root", "auth enable",
	} {
		_, err := r.kvorum(strings.Fields(line)...)
		must(p.t, err)
	}
	if out, err := r.kvorum("put", "k", "v"); err == nil {
		p.t.Errorf("an unauthenticated write succeeded: %s", out)
	}
	made, err := tlsconfig.Options{
		TrustedCAFile: ca.File, CertFile: pair.Cert, KeyFile: pair.Key,
	}.Client()
	must(p.t, err)
	rollout.Run(p.t, r, r.name, began, client.Config{
		Endpoints: []string{at}, TLS: made(), User: "root", Password: "secret",
	})
}

// tryScenarios validates each scenario with a server-side dry run, and runs one load job to
// completion.
func tryScenarios(p *plane, r release) {
	files, err := filepath.Glob(filepath.Join("..", "..", "..", chart, "scenarios", "*.yaml"))
	if err != nil || len(files) == 0 {
		p.t.Fatalf("no scenarios found: %v", err)
	}
	values := func(name string) string { return "--values=" + path.Join(chart, "scenarios", name) }
	for _, f := range files {
		name, objects := filepath.Base(f), p.t.TempDir()
		// This cluster lacks the Prometheus Operator's custom resources.
		must(p.t, r.helm("template", "kvorum", chart, "--output-dir="+objects, values(name),
			"--set", "metrics.podMonitor=false,metrics.rules=false,tls.peerSecret=peer"))
		if _, err := p.kubectl("apply", "--dry-run=server", "--warnings-as-errors", "--recursive",
			"--filename="+objects); err != nil {
			p.t.Errorf("%s: %v", name, err)
		}
	}
	r.install(values("one-group.yaml"), "--set", "load.duration=10s")
	p.mustKubectl("wait", "--for=condition=complete", "job/"+r.name+"-load-1",
		"--timeout="+stepTimeout.String())
}
