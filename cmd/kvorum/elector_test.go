package main

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
)

// TestElectorUsageErrors checks that each usage error includes a remedy.
func TestElectorUsageErrors(t *testing.T) {
	for line, want := range map[string]string{
		"":                                      "--election must not be empty",
		"--election e --id=":                    "--id is empty",
		"--election e --ttl 1500ms":             "whole seconds",
		"--election e --http 4040":              "host:port",
		"--election e --health-interval 0s":     "expected a positive duration",
		"--election e --election-namespace /":   "without slashes",
		"--election e --ttl 10":                 "missing unit; use for example 10s",
		"--election e -- ./nothing-is-here":     "./nothing-is-here",
		"--election e --http " + busyAddress(t): "specify another address",
		"guard file":                            "guard requires FILE and TOKEN",
		"guard file five":                       "invalid fencing token",
	} {
		r := runLine(t, "", append([]string{"elector"}, strings.Fields(line)...)...)
		if r.status != 2 || !strings.Contains(r.errOut, want) {
			t.Errorf("elector %s: status %d, %q, want %q", line, r.status, r.errOut, want)
		}
	}
}

// busyAddress returns an address that is in use until the test ends.
func busyAddress(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener.Addr().String()
}

func TestElectorGuard(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	for _, c := range []struct {
		token  string
		status int
	}{{"12", 0}, {"12", 0}, {"40", 0}, {"12", 1}, {"41", 0}} {
		if r := runLine(t, "", "elector", "guard", file, c.token); r.status != c.status {
			t.Errorf("%s: status %d, want %d: %s", c.token, r.status, c.status, r.errOut)
		} else if c.status != 0 && !strings.Contains(r.errOut, "delete "+file) {
			t.Errorf("%s: no hint for a restored cluster: %s", c.token, r.errOut)
		}
	}
}
