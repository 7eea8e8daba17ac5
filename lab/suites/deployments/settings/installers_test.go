package settings

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/cli/migratecmd"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/envfile"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

// row is one entry of testdata/settings.yaml, whose first lines describe the fields.
type row struct {
	Name, Source     string
	Manifest, File   string
	Args, Env        []string
	Warning, Refusal string
}

func TestMain(m *testing.M) {
	testrun.SetParallel(8) // a start mostly waits for the disk and for timers
	os.Exit(m.Run())
}

func TestNewMemberWithInstallersSettings(t *testing.T) {
	text, err := os.Open("testdata/settings.yaml")
	must(t, err)
	defer text.Close()
	var table struct {
		Shared any
		Rows   []row
	}
	decoder := yaml.NewDecoder(text)
	decoder.KnownFields(true)
	must(t, decoder.Decode(&table))

	credentials := writeCredentials(t)
	for _, r := range table.Rows {
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			if r.Source == "" {
				t.Error("the row names no source")
			}
			warnings, err := r.start(t, credentials)
			if (err == nil) != (r.Refusal == "") || !strings.Contains(fmt.Sprint(err), r.Refusal) {
				t.Fatalf("got the error %v, want %q", err, r.Refusal)
			}
			if !strings.Contains(warnings, r.Warning) {
				t.Errorf("got the warnings %s, want %q", warnings, r.Warning)
			}
		})
	}
}

// start runs the checks of "kvorum migrate check" and "kvorum check config", and then opens the
// member on an empty directory.
func (r row) start(t *testing.T, credentials map[string]string) (warnings string, _ error) {
	flags, err := config.Load(r.input(t))
	if err != nil {
		return "", err
	}
	root := t.TempDir()
	flags.MapPaths(func(path string) string {
		if file, found := credentials[filepath.Base(path)]; found {
			return file
		}
		path = filepath.Join(root, path)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		return path
	})
	cfg, err := daemon.Prepare(flags)
	if err != nil {
		return "", err
	}
	if err := cfg.CheckSettings(); err != nil {
		return "", err
	}
	warnings = fmt.Sprint(flags.Notices)

	// The checks so far have seen the real addresses. The remaining ones use the network.
	moveToLoopback(t, cfg)
	_, checkErr := cfg.Preflight(t.Context())
	if cfg.Entry.Existing { // the member would wait for its cluster
		return warnings, checkErr
	}
	member, err := node.Open(t.Context(), *cfg)
	if err == nil {
		must(t, member.Close())
	}
	if (checkErr == nil) != (err == nil) {
		t.Errorf("the check returned %v, but the start returned %v", checkErr, err)
	}
	return warnings, err
}

func (r row) input(t *testing.T) config.Input {
	environment, err := envfile.ParseSystemd(strings.Join(r.Env, "\n"))
	must(t, err)
	in := config.Input{Dialect: config.Etcd, Environment: environment.Pairs}
	if r.Manifest != "" {
		pod, err := migratecmd.FromManifest("/", filepath.Join("../../../..", r.Manifest))
		must(t, err)
		in.Arguments = pod.Arguments
	}
	in.Arguments = append(in.Arguments, strings.Fields(strings.Join(r.Args, " "))...)
	if r.File != "" {
		in.Arguments = append(in.Arguments, "--config-file=etcd.yaml")
	}
	in.ReadFile = func(path string) ([]byte, error) {
		if path == "etcd.yaml" {
			return []byte(r.File), nil
		}
		return []byte("a-root-password"), nil
	}
	return in
}

// writeCredentials returns the paths of valid files, by the base names that the table uses.
func writeCredentials(t *testing.T) map[string]string {
	dir := t.TempDir()
	pair := certtest.NewAuthority(t, dir, "ca").Issue("server", "etcd", "127.0.0.1")
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	must(t, err)
	files := map[string]string{
		"server.crt": pair.Cert, "server.key": pair.Key,
		"peer.crt": pair.Cert, "peer.key": pair.Key,
	}
	for _, name := range []string{"ca.crt", "jwt.key", "jwt.pub"} {
		files[name] = filepath.Join(dir, name)
	}
	certtest.Write(t, files["jwt.key"], "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key))
	certtest.Write(t, files["jwt.pub"], "PUBLIC KEY", public)
	return files
}

// moveToLoopback replaces each port of each member with a free loopback address. The other members
// of the initial cluster are then down.
func moveToLoopback(t *testing.T, cfg *node.Config) {
	addresses := make(map[[2]string]string)
	move := func(member string, texts []string) []*url.URL {
		if len(texts) == 0 {
			return nil
		}
		var moved []string
		for _, text := range texts {
			u, err := url.Parse(text)
			must(t, err)
			port := [2]string{member, u.Port()}
			if addresses[port] == "" {
				free, err := procs.FreePorts(1)
				must(t, err)
				addresses[port] = free[0]
			}
			moved = append(moved, u.Scheme+"://"+addresses[port])
		}
		urls, err := netutil.ParseURLs(strings.Join(moved, ",")) // removes the duplicates
		must(t, err)
		return urls
	}

	s := &cfg.Server
	for _, urls := range []*[]*url.URL{&cfg.Clients, &cfg.HTTPClients, &cfg.Peers, &cfg.Metrics} {
		*urls = move(s.Name, netutil.URLStrings(*urls))
	}
	for _, urls := range []*[]string{&s.AdvertiseClientURLs, &s.ListenPeerURLs} {
		*urls = netutil.URLStrings(move(s.Name, *urls))
	}
	for _, name := range slices.Sorted(maps.Keys(s.InitialCluster)) {
		s.InitialCluster[name] = netutil.URLStrings(move(name, s.InitialCluster[name]))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
