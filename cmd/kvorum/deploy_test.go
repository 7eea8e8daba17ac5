package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
)

func deployFile(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("..", "..", "deploy", filepath.FromSlash(name)))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestComposeFile parses each service's command line as kvorum serve does, and checks that all
// services are members of the same cluster.
func TestComposeFile(t *testing.T) {
	var file struct {
		Services map[string]struct {
			Hostname string
			Command  []string
			Volumes  []struct{ Source, Target string }
		}
		Volumes map[string]any
	}
	if err := yaml.Unmarshal([]byte(deployFile(t, "container/compose.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	if len(file.Services) != 3 {
		t.Fatalf("%d services", len(file.Services))
	}
	cluster := ""
	for name, service := range file.Services {
		if len(service.Command) == 0 || service.Command[0] != "serve" {
			t.Fatalf("%s runs %q", name, service.Command)
		}
		flags, s, err := parseServe(service.Command[1:]...)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if s.Server.Name != name || service.Hostname != name ||
			len(s.Server.InitialCluster[name]) != 1 {
			t.Errorf("%s has the member name %s and the hostname %s", name, s.Server.Name,
				service.Hostname)
		}
		if described := flags.Text("initial-cluster"); cluster != "" && cluster != described {
			t.Errorf("%s describes another cluster: %s", name, described)
		} else {
			cluster = described
		}
		volume, path := service.Volumes[0].Source, service.Volumes[0].Target
		if _, ok := file.Volumes[volume]; !ok || path != "/data" {
			t.Errorf("%s keeps its data in %s", name, service.Volumes)
		}
	}
}

// parseServe parses a command line of kvorum serve, ignoring the environment.
func parseServe(args ...string) (*config.Config, *node.Config, error) {
	flags, err := config.Load(config.Input{Dialect: config.Serve, Arguments: args})
	if err != nil {
		return nil, nil, err
	}
	member, err := config.NodeConfig(flags)
	return flags, member, err
}

// TestSystemdUnit loads the configuration with the unit's command line.
func TestSystemdUnit(t *testing.T) {
	unit := deployFile(t, "systemd/kvorum.service")
	_, line, ok := strings.Cut(unit, "ExecStart=/usr/local/bin/kvorum serve ")
	if !ok || !strings.Contains(unit, "Type=notify\n") {
		t.Fatal("the unit does not start kvorum serve, or does not wait for it")
	}
	line, _, _ = strings.Cut(line, "\n")
	here := strings.ReplaceAll(line, "/etc/kvorum/",
		filepath.Join("..", "..", "deploy", "systemd")+string(filepath.Separator))
	_, s, err := parseServe(strings.Fields(here)...)
	if err != nil {
		t.Fatal(err)
	}
	if s.Server.Name != "a" || len(s.Server.InitialCluster) != 3 ||
		!strings.HasPrefix(s.Server.DataDir, "/var/lib/kvorum") ||
		!strings.Contains(unit, "StateDirectory=kvorum\n") {
		t.Errorf("%+v", s.Server)
	}
	if !strings.Contains(unit, "RestartPreventExitStatus=2\n") || exitUsage != 2 {
		t.Error("the unit restarts the member after a usage error")
	}
}

// TestComposeImages checks that the compose files use the tag that "make images" assigns.
func TestComposeImages(t *testing.T) {
	for _, name := range []string{"container/compose.yaml", "../examples/cluster/compose.yaml"} {
		want := "image: localhost/kvorum:" + buildinfo.Version
		if !strings.Contains(deployFile(t, name), want) {
			t.Errorf("%s does not contain %q", name, want)
		}
	}
}
