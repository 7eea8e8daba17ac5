package drills

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os/signal"
	"strings"
	"syscall"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/lab/harness/simos"
)

// runEmbedded is an application with an embedded member. It takes the flags of "kvorum serve".
func runEmbedded(p *simos.Process) error {
	f, err := config.Load(config.Input{Arguments: p.Args[2:], Environment: p.Environ()})
	if err != nil {
		return err
	}
	listen := func(flag string) []net.Listener {
		l, failure := net.Listen("tcp", strings.TrimPrefix(f.Text(flag), "http://"))
		err = errors.Join(err, failure)
		return []net.Listener{l}
	}
	cfg := kvorum.Config{
		Name: f.Text("name"), DataDir: f.Text("data-dir"), Witness: f.Text("witness"),
		InitialCluster: make(map[string][]string), Join: f.List("join"),
		PeerListeners: listen("listen-peer-urls"), ClientListeners: listen("listen-client-urls"),
		AdvertiseClientURLs: f.List("advertise-client-urls"),
		MemoryBudgetBytes:   max(0, f.MemoryBudget()),
		Logger:              slog.New(slog.NewTextHandler(p.Stderr, nil)),
		Fatal: func(err error) {
			fmt.Fprintln(p.Stderr, err)
			p.Exit(1)
		},
	}
	if err != nil {
		return err
	}
	for _, member := range f.List("initial-cluster") {
		name, url, _ := strings.Cut(member, "=")
		cfg.InitialCluster[name] = []string{url}
	}
	cfg.InitialCluster[cfg.Name] = f.List("initial-advertise-peer-urls")
	for name := range strings.FieldsSeq("autopilot archive archive-key audit-log leader-priority " +
		"snapshot-send-rate corrupt-check-time quota-backend-bytes") {
		if f.Given(name) {
			cfg.Flags = append(cfg.Flags, "--"+name+"="+f.Text(name))
		}
	}
	m, err := kvorum.Open(cfg)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	select {
	case <-ctx.Done():
	case <-m.Done():
	}
	if err := errors.Join(m.Close(), m.Err()); !errors.Is(err, member.ErrRemoved) {
		return err
	}
	return nil
}
