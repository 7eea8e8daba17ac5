package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/host"
)

// runOnce opens a member, writes a key, and closes the member. It returns the codes of its
// findings.
func runOnce(t *testing.T, cfg kvorum.Config) (codes []string) {
	t.Helper()
	cfg.HeartbeatInterval = 10 * time.Millisecond
	m, err := kvorum.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if _, err := m.Client().Put(bounded(t), "k", "v"); err != nil {
		t.Fatal(err)
	}
	findings, err := m.Findings(bounded(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range findings {
		codes = append(codes, f.Code)
	}
	return codes
}

func TestMemberThatRanAloneReportsItsIgnoredPeers(t *testing.T) {
	dir, other := t.TempDir(), "http://"+listen(t).Addr().String()
	runOnce(t, kvorum.Config{DataDir: dir})
	for _, cfg := range []kvorum.Config{
		{InitialCluster: map[string][]string{"b": {other}}},
		{InitialCluster: map[string][]string{}, Join: []string{other}},
		{InitialCluster: map[string][]string{}},
	} {
		want := len(cfg.InitialCluster)+len(cfg.Join) > 0
		l := listen(t)
		cfg.Name, cfg.DataDir, cfg.PeerListeners = "a", dir, []net.Listener{l}
		cfg.InitialCluster["a"] = []string{"http://" + l.Addr().String()}
		if codes := runOnce(t, cfg); slices.Contains(codes, "configured_peers_ignored") != want {
			t.Errorf("%v, join %v: findings %v", cfg.InitialCluster, cfg.Join, codes)
		}
	}
}

func TestNewMemberWithPeersRequiresAListener(t *testing.T) {
	own, other := "http://"+listen(t).Addr().String(), "http://"+listen(t).Addr().String()
	_, running := openSingle(t)
	for _, cfg := range []kvorum.Config{
		{InitialCluster: map[string][]string{"b": {own}, "c": {other}}},
		{InitialCluster: map[string][]string{"b": {own}}, Join: running.AdvertiseClientURLs},
	} {
		cfg.Name, cfg.DataDir = "b", t.TempDir()
		m, err := kvorum.Open(cfg)
		if err == nil {
			_ = m.Close()
		}
		if !strings.Contains(fmt.Sprint(err), "Config.PeerListeners") {
			t.Errorf("%v, join %v: %v", cfg.InitialCluster, cfg.Join, err)
		}
	}
}

func TestJoinRequiresTheMembersOwnURL(t *testing.T) {
	_, running := openSingle(t)
	l := listen(t)
	_, err := kvorum.Open(kvorum.Config{
		Name: "b", DataDir: t.TempDir(), Join: running.AdvertiseClientURLs,
		PeerListeners:  []net.Listener{l},
		InitialCluster: map[string][]string{"mistyped": {"http://" + l.Addr().String()}},
	})
	if !strings.Contains(fmt.Sprint(err), `add the name "b"`) {
		t.Error(err)
	}
}

// TestAutopilotWaitsWithoutTheMembersOwnURL opens a member that has lost its data, with a
// configuration that was sufficient until then. It must be able to wait for its replacement.
func TestAutopilotWaitsWithoutTheMembersOwnURL(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	peer := listen(t)
	defer peer.Close()
	go func() { // the member has started to look for its cluster
		if conn, err := peer.Accept(); err == nil {
			cancel()
			_ = conn.Close()
		}
	}()
	_, err := kvorum.OpenContext(ctx, kvorum.Config{
		Name: "b", DataDir: t.TempDir(), Join: []string{"http://" + peer.Addr().String()},
		PeerListeners: []net.Listener{listen(t)}, Flags: []string{"--autopilot"},
	})
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestMemberKeepsItsPathsAfterChdir(t *testing.T) {
	t.Chdir(t.TempDir())
	m, err := kvorum.Open(kvorum.Config{
		DataDir: "state", HeartbeatInterval: 10 * time.Millisecond,
		Flags: []string{"--audit-log=audit.log", "--audit-log-max-size=4KiB"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	t.Chdir(t.TempDir())
	for range 40 { // the audit log is rotated
		if _, err := m.Client().Put(bounded(t), strings.Repeat("k", 200), "v"); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
	if files, _ := os.ReadDir("."); len(files) > 0 {
		t.Errorf("the member has created %v in the new working directory", files)
	}
}

// TestStoreAndHostRejectEachOthersDirectory also checks that the attempt changes nothing.
func TestStoreAndHostRejectEachOthersDirectory(t *testing.T) {
	parent := t.TempDir()
	runHost := func(id string) error {
		l := listen(t)
		m, err := host.Open(host.Config{
			ID: id, DataDir: parent, Bootstrap: true, Address: l.Addr().String(), Listener: l,
			State:  host.OnDisk(func(*host.Batch, []byte) ([]byte, error) { return nil, nil }),
			Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return err
		}
		return m.Close()
	}
	store := kvorum.Config{Name: "store", DataDir: filepath.Join(parent, "store")}
	runOnce(t, store)
	if err := runHost("host"); err != nil {
		t.Fatal(err)
	}
	if err := runHost("store"); !strings.Contains(fmt.Sprint(err), "holds a key-value store") {
		t.Errorf("host.Open: %v", err)
	}
	_, err := kvorum.Open(kvorum.Config{DataDir: filepath.Join(parent, "host")})
	if !strings.Contains(fmt.Sprint(err), "package host") {
		t.Errorf("kvorum.Open: %v", err)
	}
	runOnce(t, store)
	if err := runHost("host"); err != nil {
		t.Error(err)
	}
}
