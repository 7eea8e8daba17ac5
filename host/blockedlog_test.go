package host_test

import (
	"io"
	"log/slog"
	"testing"

	"github.com/kvorum/kvorum/host"
)

func TestBlockedLogOutputDoesNotStopMembers(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	unread, output := io.Pipe()
	defer unread.Close()
	for name, cfg := range map[string]host.Config{
		"a": {Bootstrap: true}, "b": {Join: []string{"a:1"}},
	} {
		cfg.State, cfg.Logger = g.state(name), slog.New(slog.NewTextHandler(output, nil))
		m, err := host.Open(g.network.Config(name, cfg))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		g.members[name] = m
	}
	for _, m := range g.members {
		if err := m.WaitReady(within(t)); err != nil {
			t.Fatal(err)
		}
	}
}
