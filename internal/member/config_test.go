package member

import (
	"os"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/kvorum/kvorum/internal/cluster/membership"
)

// The expected IDs are those of etcd's default cluster and of its three-member example.
func TestIDsMatchEtcd(t *testing.T) {
	members := Config{}.WithDefaults().members()
	if got := members[0].ID.String(); got != "8e9e05c52164694d" {
		t.Errorf("the default member has id %s", got)
	}
	if got := membership.ClusterID(members); got != 0xcdf818194e3a8c32 {
		t.Errorf("the default cluster has id %x", got)
	}
	c := Config{
		Name: "infra1", InitialClusterToken: "etcd-cluster-1", InitialCluster: map[string][]string{
			"infra1": {"http://127.0.0.1:12380"}, "infra2": {"http://127.0.0.1:22380"},
			"infra3": {"http://127.0.0.1:32380"},
		},
	}.WithDefaults()
	want := map[string]string{
		"infra1": "8211f1d0f64f3269", "infra2": "91bc3c398fb3c146", "infra3": "fd422379fda50e48",
	}
	for _, m := range c.members() {
		if m.ID.String() != want[m.Name] {
			t.Errorf("%s has id %s, want %s", m.Name, m.ID, want[m.Name])
		}
	}
}

func TestConfigIsChecked(t *testing.T) {
	good := func() Config {
		return Config{
			Name:           "a",
			InitialCluster: map[string][]string{"a": {"http://h:1"}, "b": {"http://h:2"}},
		}.WithDefaults()
	}
	if err := good().validate(true); err != nil {
		t.Fatal(err)
	}
	for name, spoil := range map[string]func(*Config){
		"name not in the cluster": func(c *Config) { c.Name = "c" },
		"no URL":                  func(c *Config) { c.InitialCluster["b"] = nil },
		"URL twice": func(c *Config) {
			c.InitialCluster["b"] = []string{"http://h:1"}
		},
		"no port":       func(c *Config) { c.InitialCluster["b"] = []string{"http://h"} },
		"path":          func(c *Config) { c.InitialCluster["b"] = []string{"http://h:2/x"} },
		"bad scheme":    func(c *Config) { c.AdvertiseClientURLs = []string{"ftp://h:2"} },
		"tick":          func(c *Config) { c.TickInterval = 1 },
		"election":      func(c *Config) { c.ElectionTicks = 1 },
		"request bytes": func(c *Config) { c.MaxRequestBytes = -1 },
	} {
		c := good()
		spoil(&c)
		if err := c.validate(true); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestChosenIDs(t *testing.T) {
	c := Config{
		Name: "b", InitialCluster: map[string][]string{"a": {"http://a:1"}, "b": {"http://b:1"}},
		InitialClusterToken: "t",
	}
	id, cluster := c.ids(c.members())
	if cluster != ClusterID(c.InitialCluster, "t") || id == 2 {
		t.Errorf("%v %x", id, cluster)
	}
	c.InitialIDs, c.ClusterID, c.NamesUnknown = map[string]uint64{"a": 1, "b": 2}, 0x1000, true
	id, cluster = c.ids(c.members())
	if m := c.members(); id != 2 || cluster != 0x1000 || len(m) != 2 || m[0].ID != 1 ||
		m[1].ID != 2 || m[0].Name != "" {
		t.Errorf("%v %x %v", id, cluster, m)
	}
}

// TestOthersCannotRead checks that subdirectories are private even in a world-readable data
// directory.
func TestOthersCannotRead(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no Unix permissions")
	}
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	s, err := Open(Config{DataDir: dir, FS: vfs.Default})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			t.Fatal(err)
		}
		if e.IsDir() && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", e.Name(), info.Mode())
		}
	}
}
