package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
)

func TestExitTimeouts(t *testing.T) {
	for want, lines := range map[time.Duration][]string{
		noExitTimeout:              {"serve --name a", "hammer", "lock --ttl 5s a -- get"},
		cleanupTimeout:             {"check disk", "snapshot save f"},
		cmdutil.DefaultExitTimeout: {"get lock", "subtree import f", "watch k", "unknown"},
	} {
		for _, line := range lines {
			if cmd, _, _ := NewRootCommand().Find(strings.Fields(line)); exitTimeout(cmd) != want {
				t.Errorf("%s: got %v, want %v", line, exitTimeout(cmd), want)
			}
		}
	}
}

func TestRunsMember(t *testing.T) {
	for line, want := range map[string]bool{
		"serve": true, "etcd --name a": true, "raftexample --id 1": true,
		"": false, "sim": false, "get serve": false,
	} {
		if got := RunsMember(strings.Fields(line)); got != want {
			t.Errorf("%q: got %t, want %t", line, got, want)
		}
	}
}
