package embedded

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
)

func checker(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
}

// peerOnly configures a member without client listeners.
func peerOnly(t *testing.T, name string, join ...string) kvorum.Config {
	l := listen(t)
	return kvorum.Config{
		Name: name, DataDir: t.TempDir(), Join: join, PeerListeners: []net.Listener{l},
		InitialCluster: map[string][]string{name: {"http://" + l.Addr().String()}},
		Flags:          []string{"--bcrypt-cost=4"},
	}
}

// relisten returns the configuration for the next start of a peerOnly member.
func relisten(t *testing.T, cfg kvorum.Config) kvorum.Config {
	cfg.PeerListeners = []net.Listener{listenAt(t, cfg.PeerListeners[0])}
	return cfg
}

func openMember(t *testing.T, cfg kvorum.Config) *kvorum.Member {
	t.Helper()
	m, err := kvorum.OpenContext(bounded(t), cfg)
	checker(t)(m, err)
	t.Cleanup(func() { _ = m.Close() })
	return m
}

func openReady(t *testing.T, cfg kvorum.Config) *kvorum.Member {
	t.Helper()
	m := openMember(t, cfg)
	select {
	case <-m.Ready():
	case <-bounded(t).Done():
		t.Fatalf("not ready: %v", m.Err())
	}
	return m
}

var asRoot = clientv3.Config{Username: "root", Password: "password"}

func enableAuth(t *testing.T, m *kvorum.Member) {
	ctx, must := bounded(t), checker(t)
	must(m.Client().UserAdd(ctx, asRoot.Username, asRoot.Password))
	must(m.Client().UserGrantRole(ctx, asRoot.Username, "root"))
	must(m.Client().AuthEnable(ctx))
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for ctx := bounded(t); !holds(); {
		if !wait.For(ctx, 20*time.Millisecond) {
			t.Fatal("timed out waiting for", what)
		}
	}
}

func TestFlags(t *testing.T) {
	for _, flag := range []string{
		"--name=x", "--listen-client-urls=http://127.0.0.1:0", "--enable-pprof", "--no-such-flag",
		"--auto-compaction-retention=soon", "--audit-log=stdout",
	} {
		name, _, _ := strings.Cut(flag, "=")
		_, err := kvorum.Open(kvorum.Config{DataDir: t.TempDir(), Flags: []string{flag}})
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", flag, err)
		}
	}
	m := openReady(t, kvorum.Config{DataDir: t.TempDir(), Flags: []string{
		"--quota-backend-bytes=100000", "--auto-compaction-retention", "1h",
	}})
	_, err := m.Client().Put(bounded(t), "k", strings.Repeat("x", 200000))
	if !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Errorf("a write beyond the quota: %v", err)
	}
	checker(t)(nil, m.Close())
	if _, err := m.Findings(bounded(t)); err == nil {
		t.Error("a closed member reports findings")
	}
}

func TestJoinThroughAPeerRespectsAuthentication(t *testing.T) {
	t.Parallel()
	must, first := checker(t), peerOnly(t, "a")
	a, second := openReady(t, first), peerOnly(t, "b", first.InitialCluster["a"]...)
	enableAuth(t, a)
	if _, err := kvorum.Open(second); err == nil || !strings.Contains(err.Error(), "MemberAdd") {
		t.Fatalf("join without credentials: %v", err)
	}
	root, err := a.NewClient(asRoot)
	must(root, err)
	defer root.Close()
	must(root.MemberAdd(bounded(t), second.InitialCluster["b"]))
	openReady(t, relisten(t, second))
}

func TestAutopilotWithoutClientURLs(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	ctx, must := bounded(t), checker(t)
	var members []*kvorum.Member
	var cfg kvorum.Config
	for _, name := range []string{"a", "b", "c"} {
		cfg = peerOnly(t, name, cfg.InitialCluster[cfg.Name]...)
		cfg.Flags = []string{"--autopilot"}
		members = append(members, openReady(t, cfg))
	}
	a, b, c := members[0], members[1], members[2]
	eventually(t, "three voters", func() bool {
		list, err := a.Client().MemberList(ctx)
		return err == nil && !slices.ContainsFunc(list.Members, memberspb.Learns)
	})
	must(nil, c.Close())
	eventually(t, "a finding", func() bool {
		all, _ := a.Findings(ctx)
		return slices.ContainsFunc(all, func(f kvorum.Finding) bool {
			return f.Code == "member_unreachable" && f.Member == "c"
		})
	})
	must(nil, os.RemoveAll(cfg.DataDir))
	must(b.Client().Put(ctx, "k", "v"))
	next := openReady(t, relisten(t, cfg))
	if resp, err := next.Client().Get(ctx, "k"); err != nil || resp.Count != 1 ||
		next.ID() == c.ID() {
		t.Errorf("member %x replaces %x: %v, %v", next.ID(), c.ID(), resp, err)
	}
}

// TestCorruptDatabase starts a corrupt member alone, and then with a peer that can repair it.
func TestCorruptDatabase(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	ctx, must, first := bounded(t), checker(t), peerOnly(t, "a")
	a, second := openReady(t, first), peerOnly(t, "b", first.InitialCluster["a"]...)
	b := openReady(t, second)
	must(b.Client().Put(ctx, "k", "v"))
	must(nil, errors.Join(b.Close(), a.Close()))
	tables, _ := filepath.Glob(filepath.Join(second.DataDir, "state", "db-*", "*.sst"))
	for _, path := range tables {
		data, err := os.ReadFile(path)
		must(nil, errors.Join(err, os.WriteFile(path, bytes.Repeat([]byte{1}, len(data)), 0o600)))
	}
	// Fatal is also called for the last start if the repair takes long.
	failed, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	second.Fatal = fail
	alone := relisten(t, second)
	alone.HeartbeatInterval = 5 * time.Millisecond
	b = openMember(t, alone)
	if <-failed.Done(); !strings.Contains(context.Cause(failed).Error(), "failed to repair") {
		t.Fatal("waiting for Fatal:", context.Cause(failed))
	}
	_ = b.Close()
	openMember(t, relisten(t, first))
	resp, err := openReady(t, relisten(t, second)).Client().Get(ctx, "k")
	if err != nil || resp.Count != 1 {
		t.Errorf("after the repair: %v, %v", resp, err)
	}
}
