package config

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// etcdFlags returns the flags of etcd 3.7 with their defaults, from testdata.
func etcdFlags(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile("testdata/etcd-flags.txt")
	if err != nil {
		t.Fatal(err)
	}
	flags := make(map[string]string)
	for line := range strings.Lines(string(text)) {
		name, value, ok := strings.Cut(strings.TrimPrefix(strings.TrimSuffix(line, "\n"), "--"),
			"=")
		if !ok {
			t.Fatalf("%q is not of the form --name=value", line)
		}
		flags[name] = value
	}
	if len(flags) < 100 {
		t.Fatalf("only %d flags", len(flags))
	}
	return flags
}

// TestEveryFlagOfEtcd checks that every etcd flag is accepted and has etcd's default.
func TestEveryFlagOfEtcd(t *testing.T) {
	for name, value := range etcdFlags(t) {
		f := Lookup(name)
		if f == nil {
			t.Errorf("--%s is not in the table", name)
			continue
		}
		if f.Default != value {
			t.Errorf("--%s: default %q, etcd's is %q", name, f.Default, value)
		}
		for _, args := range [][]string{{"--" + name + "=" + value}, {"-" + name + "=" + value}} {
			c, err := Load(Input{Dialect: Etcd, Arguments: args})
			if err != nil {
				t.Errorf("%v: %v", args, err)
				continue
			}
			if !c.Given(name) || c.Text(name) != value {
				t.Errorf("%v: %q, given %v", args, c.Text(name), c.Given(name))
			}
			if warned := len(c.Notices) > 0; warned != (f.NoEffect != "") &&
				deprecated[name] == "" {
				t.Errorf("%v: notices %v, reason %q", args, c.Notices, f.NoEffect)
			}
		}
	}
}

// TestTableIsConsistent checks the invariants of the flag table and of the maps that refer to it.
func TestTableIsConsistent(t *testing.T) {
	seen := make(map[string]bool)
	own := []string{
		"config-file", "version", "help", "initial-cluster-state", "discovery-fallback",
		"v2-deprecation",
	}
	etcdDefault := etcdFlags(t)
	for i := range table {
		f := &table[i]
		if seen[f.Name] {
			t.Errorf("--%s is defined twice", f.Name)
		}
		seen[f.Name] = true
		if err := f.check(f.Default); err != nil {
			t.Errorf("--%s: default %q: %v", f.Name, f.Default, err)
		}
		if f.Help == "" || strings.HasSuffix(f.Help, ".") || !slices.Contains(Groups, f.Group) {
			t.Errorf("--%s: help %q in group %q", f.Name, f.Help, f.Group)
		}
		if _, etcd := etcdDefault[f.Name]; !etcd && f.Group != Own &&
			!slices.Contains(own, f.Name) {
			t.Errorf("--%s is not an etcd flag: move it to the group Own", f.Name)
		}
	}
	for old, name := range experimental {
		if Lookup(name) == nil || Lookup(old) != nil {
			t.Errorf("%s maps to the invalid flag %s", old, name)
		}
	}
	for old, name := range experimentalGates {
		if findGate(name) == nil {
			t.Errorf("%s maps to the unknown gate %s", old, name)
		}
	}
	for block, keys := range blocks {
		for key, name := range keys {
			if name != "" && Lookup(name) == nil {
				t.Errorf("%s.%s maps to the unknown flag %s", block, key, name)
			}
		}
	}
}

// TestScenarios loads command lines, environments and files. The input of a scenario lists the
// arguments, then NAME=value pairs after "env:", then the file contents after "file:". The output
// lists the flags that are set and the messages that would be logged.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			in := Input{Dialect: map[string]Dialect{"etcd": Etcd, "serve": Serve}[d.Cmd]}
			input, file, hasFile := strings.Cut(d.Input, "file:\n")
			args, env, _ := strings.Cut(input, "env:\n")
			in.Arguments, in.Environment = strings.Fields(args), strings.Fields(env)
			in.ReadFile = func(path string) ([]byte, error) {
				if !hasFile {
					return nil, &os.PathError{Op: "open", Path: path, Err: os.ErrNotExist}
				}
				return []byte(strings.ReplaceAll(file, "\\t", "\t")), nil
			}
			c, err := Load(in)
			if err != nil {
				usage := ""
				if errors.Is(err, ErrUsage) {
					usage = " (usage)"
				}
				return "error" + usage + ": " + err.Error() + "\n"
			}
			return formatConfig(c)
		})
	})
}

func formatConfig(c *Config) string {
	var b strings.Builder
	for i := range table {
		if name := table[i].Name; c.Given(name) {
			fmt.Fprintf(&b, "%s=%s\n", name, c.Text(name))
		}
	}
	for _, g := range gates {
		if c.Gate(g.name) != g.on {
			fmt.Fprintf(&b, "gate %s=%t\n", g.name, c.Gate(g.name))
		}
	}
	for _, n := range c.Notices {
		level := "info"
		if n.Warn {
			level = "warn"
		}
		fmt.Fprintf(&b, "%s: %s %v\n", level, n.Message, n.Attributes)
	}
	return b.String()
}

func TestFileIsBounded(t *testing.T) {
	path := t.TempDir() + "/large.yml"
	if err := os.WriteFile(path, make([]byte, maxFileBytes+1), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(Input{Arguments: []string{"--config-file", path}}); err == nil ||
		!strings.Contains(err.Error(), "larger than the limit") {
		t.Errorf("got %v", err)
	}
}

// TestConfigSuggestsConfigFile checks the hint for --config, an obsolete flag that etcd ignores and
// that users mistake for --config-file.
func TestConfigSuggestsConfigFile(t *testing.T) {
	_, err := Load(Input{Arguments: []string{"--config", "member.yml"}})
	if err == nil || !strings.Contains(err.Error(), "did you mean --config-file member.yml?") {
		t.Errorf("got %v", err)
	}
}

// FuzzConfigFile checks that any file yields either an error or a Config whose values can all be
// read.
func FuzzConfigFile(f *testing.F) {
	f.Add([]byte("name: a\nclient-transport-security:\n  cert-file: x\n"))
	f.Add([]byte("cors: ['a', b]\nheartbeat-interval: 1\nexperimental-memory-mlock: on\n"))
	f.Add([]byte("a: &a [*a]\n"))
	f.Add([]byte("warning-apply-duration: 1000000\n---\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := Load(Input{
			Arguments: []string{"--config-file=x"},
			ReadFile:  func(string) ([]byte, error) { return data, nil },
		})
		if err == nil {
			readAll(t, c)
		}
	})
}

// readAll reads every value with the accessor for its kind.
func readAll(t *testing.T, c *Config) {
	for i := range table {
		f := &table[i]
		switch f.Kind {
		case Bool:
			c.Bool(f.Name)
		case Int, Uint, Uint32:
			c.Int(f.Name)
		case Duration:
			c.Duration(f.Name)
		case List, URLs:
			c.List(f.Name)
		}
		if err := f.check(c.Text(f.Name)); err != nil {
			t.Errorf("--%s: %v", f.Name, err)
		}
	}
}
