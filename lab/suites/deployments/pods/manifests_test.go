package pods

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/cli/leasecmd/elector"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

// manifests is the directory of the files that these tests run.
const manifests = "../../../../deploy/kubernetes"

// podOf returns the pod template of the controller of the given kind in a manifest.
func podOf(t *testing.T, name, kind string) fakekubelet.Spec {
	t.Helper()
	f, err := os.Open(filepath.Join(manifests, name))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for documents := yaml.NewDecoder(f); ; {
		var m struct {
			Kind string
			Spec struct{ Template struct{ Spec yaml.Node } }
		}
		if err := documents.Decode(&m); errors.Is(err, io.EOF) {
			t.Fatalf("%s has no %s", name, kind)
		} else if err != nil {
			t.Fatal(err)
		}
		if m.Kind != kind {
			continue
		}
		text, err := yaml.Marshal(&m.Spec.Template.Spec)
		if err != nil {
			t.Fatal(err)
		}
		spec, err := fakekubelet.ParseSpec(text)
		if err != nil {
			t.Fatal(err)
		}
		return spec
	}
}

// TestMemberCommandLine checks that kvorum serve accepts the members' arguments and listens on the
// declared container ports.
func TestMemberCommandLine(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "10.0.0.1")
	t.Setenv("KUBERNETES_SERVICE_PORT", "443")
	c := podOf(t, "kvorum.yaml", "StatefulSet").Containers[0]
	pod := strings.NewReplacer("$(POD_NAME)", "kvorum-0", "$(POD_NAMESPACE)", "default",
		"/data", t.TempDir())
	var args []string
	for _, arg := range c.Args[1:] {
		args = append(args, pod.Replace(arg))
	}
	flags, err := config.Load(config.Input{Dialect: config.Serve, Arguments: args})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := config.NodeConfig(flags); err != nil {
		t.Fatal(err)
	}
	for _, p := range c.Ports {
		at := flags.Text("listen-" + p.Name + "-urls")
		if !strings.HasSuffix(at, fmt.Sprintf(":%d", p.ContainerPort)) {
			t.Errorf("container port %s is %d, but the member listens on %q", p.Name,
				p.ContainerPort, at)
		}
	}
}

// TestElectorCommandLine checks that the elector accepts the sidecar's arguments.
func TestElectorCommandLine(t *testing.T) {
	all := podOf(t, "elector.yaml", "Deployment").Containers
	i := slices.IndexFunc(all, func(c fakekubelet.Container) bool { return c.Image == "kvorum-elector" })
	if i < 0 {
		t.Fatal("the manifest has no elector container")
	}
	var f elector.Flags
	set := pflag.NewFlagSet("elector", pflag.ContinueOnError)
	f.Add(set)
	if err := errors.Join(set.Parse(all[i].Args), f.Check()); err != nil || !f.InKubernetes() {
		t.Errorf("%q: %v", all[i].Args, err)
	}
}
