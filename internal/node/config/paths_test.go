package config

import (
	"strings"
	"testing"
)

func TestMapPaths(t *testing.T) {
	flags, err := Load(Input{Arguments: strings.Fields("--key-file=/k --audit-log=stdout " +
		"--log-outputs=stderr,/log --auth-token=jwt,priv-key=/p,pub-key=,ttl=1m")})
	if err != nil {
		t.Fatal(err)
	}
	flags.MapPaths(func(path string) string { return "/host" + path })
	for name, want := range map[string]string{
		"key-file": "/host/k", "audit-log": "stdout", "log-outputs": "stderr,/host/log",
		"auth-token": "jwt,priv-key=/host/p,pub-key=,ttl=1m",
	} {
		if got := flags.Text(name); got != want {
			t.Errorf("--%s: got %s, want %s", name, got, want)
		}
	}
}

func TestMappedDuplicateStaysHarmless(t *testing.T) {
	const file = clientHTTPS + "  key-file: k\n  ca-file: /ca\n  trusted-ca-file: /ca"
	flags, err := Load(Input{
		Arguments: []string{"--config-file=f"},
		ReadFile:  func(string) ([]byte, error) { return []byte(file), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	flags.MapPaths(func(path string) string { return "/host" + path })
	if _, err := NodeConfig(flags); err != nil {
		t.Error(err)
	}
}
