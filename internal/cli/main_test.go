package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/program"
)

func TestExitTimeouts(t *testing.T) {
	for want, lines := range map[time.Duration][]string{
		program.NoExitTimeout:      {"serve --name a", "hammer", "lock --ttl 5s a -- get"},
		program.CleanupTimeout:     {"check disk", "snapshot save f"},
		cmdutil.DefaultExitTimeout: {"get lock", "subtree import f", "watch k", "unknown"},
	} {
		for _, line := range lines {
			cmd, _, _ := Kvorum.Root().Find(strings.Fields(line))
			if program.ExitTimeout(cmd) != want {
				t.Errorf("%s: got %v, want %v", line, program.ExitTimeout(cmd), want)
			}
		}
	}
}

func TestRunsMember(t *testing.T) {
	for line, want := range map[string]bool{
		"serve": true, "etcd --name a": true, "raftexample --id 1": true,
		"": false, "sim": false, "get serve": false,
	} {
		if got := Kvorum.RunsMember(strings.Fields(line)); got != want {
			t.Errorf("%q: got %t, want %t", line, got, want)
		}
	}
}
