package clientflags

import (
	"net"
	"os"
	"path"
	"slices"

	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// AdminDirEnv is set by the admin.env of "kvorum init", to the directory of that file.
const AdminDirEnv = "KVORUM_ADMIN_DIR"

// InitDir returns the directory from "kvorum init" whose admin.env is loaded. It returns "" if
// there is none, as on a member, which has only its own files.
func InitDir() string {
	dir := os.Getenv(AdminDirEnv)
	if _, err := os.Stat(path.Join(dir, "cluster.json")); err != nil {
		return ""
	}
	return dir
}

// checkUnambiguous keeps a rehearsal with "kvorum up" from reaching production. Its commands have
// no --endpoints, and the variables of admin.env take precedence over the local cluster. Variables
// from any other source keep that precedence, because scripts may rely on it.
func (f *Flags) checkUnambiguous() error {
	dir := os.Getenv(AdminDirEnv)
	if dir == "" || f.Endpoints != "" || !updir.IsRunning(updir.DefaultDir) {
		return nil
	}
	variable, endpoints := OtherCluster(updir.DefaultDir)
	if variable == "" {
		return nil
	}
	return usage.Errorf("\"kvorum up\" runs in this directory, but %s selects the cluster at %s: "+
		"for the local cluster, use a new shell; for the other one, change the directory",
		path.Join(dir, "admin.env"), endpoints)
}

// OtherCluster returns the environment variable that selects the endpoints, and its value, if they
// do not all belong to the "kvorum up" cluster in dir. Otherwise the results are "".
func OtherCluster(dir string) (variable, endpoints string) {
	variable = EndpointsEnv
	if os.Getenv(variable) == "" {
		variable = EtcdctlEnv
	}
	local := updir.Endpoints(dir)
	for _, endpoint := range netutil.SplitAddress(os.Getenv(variable)) {
		host, port, _ := net.SplitHostPort(path.Base(endpoint))
		if host == "localhost" {
			host = "127.0.0.1"
		}
		if !slices.Contains(local, "http://"+net.JoinHostPort(host, port)) {
			return variable, os.Getenv(variable)
		}
	}
	return "", ""
}
