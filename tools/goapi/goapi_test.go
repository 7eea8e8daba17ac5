package main

import (
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"os/exec"
	"strings"
	"testing"
)

const released = `package p

import "io"

type Role uint8

const Leader Role = 2

type Config struct {
	Name   string
	Reader io.Reader
	secret func()
}

type hidden struct{ Shown int }

type Store interface{ Get(key string) (hidden, error) }

var Err error

func Open(cfg Config) (*Config, error)  { return nil, nil }
func Map[K comparable](keys ...K) []K   { return keys }
func (c *Config) Close() error          { c.secret(); return nil }
func internal()                         {}
`

func checked(t *testing.T, source string) *types.Package {
	t.Helper()
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, "p.go", source, 0)
	if err != nil {
		t.Fatalf("%v\n%s", err, source)
	}
	// A test that was built with -trimpath has no default for the standard library's directory.
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	build.Default.GOROOT = strings.TrimSpace(string(root))
	cfg := types.Config{Importer: importer.ForCompiler(files, "source", nil)}
	p, err := cfg.Check("p", files, []*ast.File{f}, nil)
	if err != nil {
		t.Fatalf("%v\n%s", err, source)
	}
	return p
}

// TestRecordedAPI compares the recorded declarations with the original package and with modified
// versions.
func TestRecordedAPI(t *testing.T) {
	text, err := declare(checked(t, released))
	if err != nil {
		t.Fatal(err)
	}
	for _, hidden := range []string{"secret", "internal"} {
		if strings.Contains(string(text), hidden) {
			t.Errorf("unexported %s was recorded:\n%s", hidden, text)
		}
	}
	old := checked(t, string(text))
	for _, c := range []struct{ from, to, want string }{
		{"", "", ""},
		{"func internal()", "func New()", ""},
		{"Name   string", "Name string; More int", ""},
		{"Leader Role = 2", "Leader Role = 3", "Leader: value changed"},
		{"Name   string", "Name []byte", "Config.Name: changed"},
		{"Get(key string)", "Put(); Get(key string)", "Store.Put: added"},
		{"Shown int", "Other int", "hidden.Shown: removed"},
		{"Open(cfg Config)", "Open(cfg *Config)", "Open: changed"},
		{"[K comparable]", "[K ~string]", "Map: changed"},
		{") Close()", ") Stop()", "Close: removed"},
	} {
		got := strings.Join(
			incompatible(old, checked(t, strings.Replace(released, c.from, c.to, 1))),
			"\n",
		)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%q for %q: %q, want %q", c.to, c.from, got, c.want)
		}
	}
}

func TestBreakNeedsUpgradeStep(t *testing.T) {
	steps := upgradeSteps("# Changelog\n\n## Unreleased\n\n### Before you upgrade\n\n" +
		"- Delete `host.Config.Strict`, `Close` and `client/old`. Name is prose.\n\n" +
		"### Other changes\n\n- `Open` is faster.\n\n" +
		"## 0.1.0\n\n### Before you upgrade\n\n- Delete `Leader`.\n")
	for change, want := range map[string]bool{
		"Config.Strict: removed":                    true,
		"(*Member).Close: removed":                  true,
		"example.com/kvorum/client/old: removed":    true,
		"Config.Name: changed from string to bytes": false,
		"Config.StrictRestore: removed":             false,
		"Open: changed":                             false,
		"Leader: value changed":                     false,
	} {
		if got := hasStep(steps, change); got != want {
			t.Errorf("%s: has a step: %v, want %v", change, got, want)
		}
	}
}
