package config

import (
	"math"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/node"
)

// FuzzCommandLine passes the lines of its input as arguments and as environment variables.
func FuzzCommandLine(f *testing.F) {
	for _, seed := range []string{
		"--name\na\n-heartbeat-interval=5\n--", "ETCD_NAME=a\nKVORUM_MEMORY_BUDGET=1GiB",
		"--user-rate-limits=a=5,*=1e3", "--join=a:1,https://b:2\n--join-user=u:p",
		"--discovery-endpoints=a:1\n--discovery-token=t\n--discovery-user=u:p",
		"--config-file=x\n--name=a",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		lines := strings.Split(text, "\n")
		if s := new(settings); s.readArguments(lines) == nil && s.helpOrVersion() {
			return // Load does not validate the other flags
		}
		for _, in := range []Input{{Arguments: lines}, {Environment: lines}} {
			in.ReadFile = func(string) ([]byte, error) { return []byte("name: b"), nil }
			c, err := Load(in)
			if err != nil {
				continue
			}
			readAll(t, c)
			s := &builder{flags: c, Config: &node.Config{}}
			_, _, _ = s.addJoin(), s.addDiscovery(), s.addFairness()
			for user, rate := range s.Server.Fairness.Limits {
				if user == "" || math.IsInf(rate, 0) || !(rate == 0 || rate >= 1) {
					t.Errorf("%q limits user %q to %v", text, user, rate)
				}
			}
		}
	})
}
