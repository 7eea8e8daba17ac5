package demo

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// TestComposeFlags checks that kvstore accepts the command lines in compose.yaml, and that their
// ports are published.
func TestComposeFlags(t *testing.T) {
	text, err := os.ReadFile("../compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var compose struct {
		Services map[string]struct{ Command, Ports []string }
	}
	if err := yaml.Unmarshal(text, &compose); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"node0", "node1", "node2"} {
		s := compose.Services[name]
		var o Options
		fs := flag.NewFlagSet(name, flag.ContinueOnError)
		o.AddFlags(fs)
		if err := fs.Parse(s.Command); err != nil || o.ID != name || len(fs.Args()) > 0 {
			t.Fatalf("%s: %q: %v", name, s.Command, err)
		}
		for _, address := range []string{o.Raft, o.Port} {
			port := address[strings.LastIndexByte(address, ':'):]
			publishes := func(p string) bool { return strings.HasSuffix(p, port) }
			if !slices.ContainsFunc(s.Ports, publishes) {
				t.Errorf("%s listens on %s, but publishes %q", name, address, s.Ports)
			}
		}
	}
}
