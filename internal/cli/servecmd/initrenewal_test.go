package servecmd

import (
	"crypto/tls"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/usage"
)

func TestClientValidityDoesNotSpread(t *testing.T) {
	t.Chdir(t.TempDir())
	run := func(line string) error {
		cmd := NewInitCommand()
		cmd.SetArgs(strings.Fields("prod " + line))
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		return cmd.Execute()
	}
	serials := make(map[string]string)
	for _, c := range []struct {
		line, issued string
		ci           time.Duration
	}{
		{"a=10.0.0.1 --client ci", "a/peer clients/root clients/ci", defaultValidity},
		{"--client ci --valid-for 12h", "clients/ci", 12 * time.Hour},
		{"--client ci --valid-for 12h", "", 12 * time.Hour},
		{"--renew --client ci --valid-for 6h", "clients/ci", 6 * time.Hour},
		{"--renew --client ci", "clients/ci", 6 * time.Hour},
		{"--renew", "a/peer clients/root clients/ci", 6 * time.Hour},
		{"a=10.0.0.1 --client ci --renew", "a/peer clients/root clients/ci", 6 * time.Hour},
	} {
		if err := run(c.line); err != nil {
			t.Fatalf("%s: %v", c.line, err)
		}
		for name, want := range map[string]time.Duration{
			"a/peer": defaultValidity, "clients/root": defaultValidity, "clients/ci": c.ci,
		} {
			pair, err := tls.LoadX509KeyPair("prod/"+name+".crt", "prod/"+name+".key")
			if err != nil {
				t.Fatal(err)
			}
			serial, left := pair.Leaf.SerialNumber.String(), time.Until(pair.Leaf.NotAfter)
			isNew := serial != serials[name]
			if isNew != strings.Contains(c.issued, name) || left.Round(time.Hour) != want {
				t.Errorf("%s: %s is valid for %v; reissued: %t", c.line, name, left, isNew)
			}
			serials[name] = serial
		}
	}
	for _, line := range []string{
		"--valid-for 90d", "b=10.0.0.2 --client ci --valid-for 12h",
		"--san lb --client ci --valid-for 12h",
	} {
		if err := run(line); !usage.Is(err) {
			t.Errorf("%s: got %v, want a usage error", line, err)
		}
	}
}
