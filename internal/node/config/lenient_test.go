package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/node"
)

// load reads a command line under the name etcd. If file is not empty, it is the content
// of the configuration file. It also returns the warnings.
func load(t *testing.T, args, file string) (*node.Config, string, error) {
	t.Helper()
	in := Input{Dialect: Etcd, Arguments: strings.Fields(args)}
	if file != "" {
		in.Arguments = append(in.Arguments, "--config-file=etcd.yml")
		in.ReadFile = func(string) ([]byte, error) { return []byte(file), nil }
	}
	flags, err := Load(in)
	if err != nil {
		return nil, "", err
	}
	cfg, err := NodeConfig(flags)
	return cfg, fmt.Sprint(flags.Notices), flags.Explain(err)
}

// TestStartsWhereEtcdStarts covers settings that look wrong but do not stop etcd.
func TestStartsWhereEtcdStarts(t *testing.T) {
	for _, c := range []struct{ args, file, warning string }{
		{args: "--bcrypt-cost=0", warning: "bcrypt-cost"},
		{args: "--max-txn-ops=0 --max-request-bytes=0", warning: "max-request-bytes"},
		{args: "--snapshot-count=18446744073709551615"},
		{args: "--max-request-bytes=2147483647", warning: "using the maximum"},
		{args: "--cert-file=without-key --join=https://h:1"},
		{args: "--name=rack/a"},
		{args: "--name=a --initial-cluster=default=http://localhost:2380"},
		{args: "--initial-cluster=default=http://127.0.0.1:2380 " +
			"--initial-advertise-peer-urls=http://localhost:2380"},
		{file: "listen-client-urls: http://127.0.0.1:1", warning: "advertising the default"},
		{file: "initial-cluster: default=http://localhost:2380\ndiscovery-srv: example.test"},
		{file: "proxy: off"},
		{file: "proxy: http://proxy.test:3128\ndiscovery: static", warning: "no longer supported"},
		{file: "discovery: https://discovery.test/id\ninitial-cluster: default=http://h:2"},
	} {
		_, warnings, err := load(t, c.args, c.file)
		if err != nil || !strings.Contains(warnings, c.warning) {
			t.Errorf("%+v: error %v, warnings %s", c, err, warnings)
		}
	}
	if cfg, _, err := load(t, "--max-concurrent-streams=0", ""); err != nil ||
		cfg.GRPC.MaxStreams != maxStreams {
		t.Errorf("0 must mean unlimited, as in gRPC: %+v, %v", cfg, err)
	}
}

// TestBootstrapSettingsOnlyMatterWithoutData checks that bootstrap settings are ignored once the
// member has data, as in etcd.
func TestBootstrapSettingsOnlyMatterWithoutData(t *testing.T) {
	started := t.TempDir()
	snap := filepath.Join(started, "member", "snap")
	if err := os.MkdirAll(snap, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(snap, "db"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"--initial-cluster=a=10.0.0.1":          "--initial-cluster",
		"--discovery=https://discovery.test/id": "v2 API",
		"--proxy=on":                            "v2 API",
		"--proxy=readonly":                      "v2 API",
		"--name=a,b":                            "--name",

		"--discovery=http://h/id --initial-cluster=default=http://localhost:2380": "v2 API",
	} {
		if _, _, err := load(t, args+" --data-dir="+started, ""); err != nil {
			t.Errorf("%s with data: %v", args, err)
		}
		_, _, err := load(t, args+" --data-dir="+t.TempDir(), "")
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s without data: got %v, want %q", args, err, want)
		}
	}
}

func TestUnreadableIdentityCountsAsData(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "IDENTITY"), 0o700); err != nil { // reading it fails
		t.Fatal(err)
	}
	cfg, _, err := load(t, "--join=http://h:2 --data-dir="+dir, "")
	if err != nil || !cfg.Entry.HadData {
		t.Errorf("the member could bootstrap a cluster despite --join (error %v)", err)
	}
}

// TestJoinCanBeAppended checks that --join works with any other bootstrap flags, because error
// messages recommend adding it.
func TestJoinCanBeAppended(t *testing.T) {
	for _, c := range []struct{ args, file string }{
		{args: "--initial-cluster=default=http://localhost:2380,b=http://h:2"},
		{args: "--initial-cluster=b=http://h:2 --initial-cluster-state=existing"},
		{args: "--discovery-endpoints=h:1 --discovery-token=t"},
		{args: "--discover=h:1 --bootstrap-expect=3"},
		{file: "initial-cluster: default=http://localhost:2380,b=http://h:2"},
	} {
		cfg, warnings, err := load(t, c.args+" --join=http://h:2", c.file)
		if err != nil || len(cfg.Entry.Join.At) != 1 || cfg.Entry.Discovery != nil ||
			!strings.Contains(warnings, "--join overrides") {
			t.Errorf("%+v: error %v, warnings %s", c, err, warnings)
		}
	}
}

func TestJoinClientCertificate(t *testing.T) {
	cfg, _, err := load(t, "--join=https://h:1 --client-cert-file=c --client-key-file=k", "")
	if err != nil || cfg.Entry.Join.Options.ClientCertFile != "c" ||
		cfg.Entry.Join.Options.ClientKeyFile != "k" {
		t.Errorf("got %+v, %v", cfg, err)
	}
}

// TestErrorNamesTheFile checks that an error mentions the configuration file, because a flag that
// it recommends would be ignored.
func TestErrorNamesTheFile(t *testing.T) {
	_, _, err := load(t, "--election-timeout=5000", "heartbeat-interval: 500")
	if text := fmt.Sprint(err); !strings.Contains(text, "make the change in etcd.yml") ||
		!strings.Contains(text, "ignored because of this file: --election-timeout") {
		t.Errorf("got %v", err)
	}
}

func TestErrorNamesTheFileOnlyForFlagsOfTheMember(t *testing.T) {
	flags := &Config{Path: "etcd.yml"}
	for text, want := range map[string]bool{
		`run "kvorum recover --salvage"`:                   false,
		`run "kvorum set-aside DIR --all", and set --join`: true,
		`run "kvorum serve --force-new-cluster"`:           true,
	} {
		got := flags.Explain(errors.New(text))
		if strings.Contains(got.Error(), "etcd.yml") != want {
			t.Errorf("got %v", got)
		}
	}
}

func TestErrorOmitsVariableThatTheFileSets(t *testing.T) {
	flags, err := Load(Input{
		Arguments:   []string{"--config-file=kvorum.yaml"},
		Environment: []string{"KVORUM_ARCHIVE_KEY=admin.key", "KVORUM_NAME=a"},
		ReadFile:    func(string) ([]byte, error) { return []byte("archive-key: member.key"), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	err = flags.Explain(errors.New("set --name"))
	if !strings.HasSuffix(err.Error(), "ignored because of this file: KVORUM_NAME)") {
		t.Errorf("got %v", err)
	}
}

func TestEtcdVersionOption(t *testing.T) {
	cfg, _, err := load(t, "--etcd-version=3.5.21", "name: a")
	if err != nil || cfg.Server.EtcdVersion != "3.5.21" {
		t.Errorf("got %+v, %v", cfg, err)
	}
}
