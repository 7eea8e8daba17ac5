package cli_test

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/devcluster"
	"github.com/kvorum/kvorum/internal/ops/updir"
)

func TestAdminEnvBesideALocalCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	up, err := devcluster.Open(devcluster.Config{Dir: updir.DefaultDir, Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer up.Close()
	// This stands in for the control socket, so that no member needs to run.
	control, err := net.Listen("unix", "socket")
	if err != nil {
		t.Skip(err)
	}
	defer control.Close()
	err = os.WriteFile(filepath.Join(updir.DefaultDir, "up.control"), []byte("socket"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	check := func(adminDir, variable, flag string, rejected bool) {
		t.Helper()
		t.Setenv(clientflags.AdminDirEnv, adminDir)
		t.Setenv(clientflags.EndpointsEnv, variable)
		f := clientflags.Flags{Endpoints: flag}
		if _, err := f.Config(f.List()); (err != nil) != rejected {
			t.Errorf("%s=%s, %s=%s, --endpoints=%s: got %v", clientflags.AdminDirEnv, adminDir,
				clientflags.EndpointsEnv, variable, flag, err)
		}
	}
	const production = "https://production.example:2379"
	check("prod", production, "", true)
	check("prod", production, production, false)
	check("prod", updir.Endpoints(updir.DefaultDir)[0], "", false)
	check("", production, "", false)
	control.Close()
	check("prod", production, "", false)
}
