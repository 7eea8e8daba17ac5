package examples

import (
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/examples/raftdemo/demo"
	"github.com/kvorum/kvorum/internal/cli/leasecmd/elector"
	"github.com/kvorum/kvorum/internal/node/config"
)

// compose holds the fields of a compose file that the tests use.
type compose struct {
	Services map[string]service
	Volumes  map[string]any
}

type service struct {
	Command, Ports, Volumes, Profiles []string
	Environment                       map[string]string
	Build                             struct {
		Context, Dockerfile string
		Args                map[string]string
	}
}

func readCompose(name string) (c compose, err error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return c, err
	}
	return c, yaml.Unmarshal(text, &c)
}

// checkedCompose reads a compose file and checks that its build inputs and mounted files exist.
func checkedCompose(t *testing.T, name string) compose {
	t.Helper()
	c, err := readCompose(name)
	if err != nil {
		t.Fatal(err)
	}
	for who, s := range c.Services {
		files := []string{filepath.Join(s.Build.Context, s.Build.Dockerfile)}
		if example := s.Build.Args["EXAMPLE"]; example != "" {
			files = append(files, filepath.Join(s.Build.Context, "examples", example, "main.go"))
		}
		for _, v := range s.Volumes {
			from, _, _ := strings.Cut(v, ":")
			if _, named := c.Volumes[from]; !named {
				files = append(files, from)
			}
		}
		for _, f := range files {
			if _, err := os.Stat(filepath.Join(filepath.Dir(name), f)); err != nil {
				t.Errorf("%s of %s: %v", who, name, err)
			}
		}
	}
	return c
}

// publishes reports whether the service publishes the port of address.
func (s service) publishes(address string) bool {
	port := address[strings.LastIndexByte(address, ':'):]
	for _, p := range s.Ports {
		if strings.HasSuffix(p, port) {
			return true
		}
	}
	return false
}

// TestClusterFiles checks that the members' configuration files load as etcd configuration without
// warnings.
func TestClusterFiles(t *testing.T) {
	c := checkedCompose(t, "cluster/compose.yaml")
	for _, name := range []string{"node-1", "node-2", "node-3"} {
		s := c.Services[name]
		file := filepath.Join("cluster", "conf", name+".yaml")
		flags, err := config.Load(config.Input{
			Dialect: config.Etcd, Arguments: []string{"--config-file=" + file},
		})
		if err != nil {
			t.Errorf("%s: %v", file, err)
			continue
		}
		for _, n := range flags.Notices {
			if n.Warn {
				t.Errorf("%s: %s %v", file, n.Message, n.Attributes)
			}
		}
		if flags.Text("name") != name || !s.publishes(flags.Text("listen-client-urls")) {
			t.Errorf("%s does not match its service %+v", file, s)
		}
	}
}

// TestRaftdemoFlags checks that kvstore accepts the command lines in compose.yaml.
func TestRaftdemoFlags(t *testing.T) {
	c := checkedCompose(t, "raftdemo/compose.yaml")
	for _, name := range []string{"node0", "node1", "node2"} {
		s := c.Services[name]
		var o demo.Options
		fs := flag.NewFlagSet(name, flag.ContinueOnError)
		o.AddFlags(fs)
		if err := fs.Parse(s.Command); err != nil || o.ID != name || len(fs.Args()) > 0 {
			t.Errorf("%s: %q: %v", name, s.Command, err)
		}
		if !s.publishes(o.Raft) || !s.publishes(o.Port) {
			t.Errorf("%s: options %+v do not match service %+v", name, o, s)
		}
	}
}

// object holds the fields of a Kubernetes object that the tests use.
type object struct {
	Kind  string
	Rules []map[string][]string
	Spec  struct {
		Template struct {
			Spec struct {
				ServiceAccountName string `yaml:"serviceAccountName"`
				Containers         []struct {
					Name string
					Args []string
				}
			}
		}
	}
}

func readObjects(t *testing.T, file string) map[string]object {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	out := make(map[string]object)
	for documents := yaml.NewDecoder(strings.NewReader(string(text))); ; {
		var o object
		if err := documents.Decode(&o); errors.Is(err, io.EOF) {
			return out
		} else if err != nil {
			t.Fatal(err)
		}
		out[o.Kind] = o
	}
}

// TestLeaderpageManifest checks the elector's arguments and Role, and that the page queries the
// elector's address.
func TestLeaderpageManifest(t *testing.T) {
	all := readObjects(t, "leaderpage/deployment.yaml")
	needs := readObjects(t, "../deploy/kubernetes/elector.yaml")["Role"].Rules[:1]
	if got := all["Role"].Rules; !reflect.DeepEqual(got, needs) {
		t.Errorf("the role allows %v, want %v", got, needs)
	}
	pod := all["Deployment"].Spec.Template.Spec
	if len(pod.Containers) != 2 || pod.ServiceAccountName == "" {
		t.Fatalf("%+v", pod)
	}
	var f elector.Flags
	fs := pflag.NewFlagSet("elector", pflag.ContinueOnError)
	f.Add(fs)
	if err := errors.Join(fs.Parse(pod.Containers[1].Args), f.Check()); err != nil ||
		!f.Kubernetes {
		t.Errorf("%q: %v", pod.Containers[1].Args, err)
	}
	page, err := os.ReadFile("leaderpage/main.go")
	if err != nil || !strings.Contains(string(page), `"http://`+f.HTTP+`/"`) {
		t.Errorf("the page does not query %s: %v", f.HTTP, err)
	}
}
