package main

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/internal/cli"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/ops/errhint"
)

// TestHintsNameExistingCommands checks that every command that a hint recommends exists.
func TestHintsNameExistingCommands(t *testing.T) {
	command := regexp.MustCompile(`kvorum ([a-z-]+)(?: ([a-z-]+))?`)
	for _, text := range errhint.Texts() {
		for _, m := range command.FindAllStringSubmatch(text, -1) {
			root := cli.Kvorum.Root()
			found, rest, err := root.Find([]string{m[1]})
			if err != nil || found == root || len(rest) > 0 {
				t.Errorf("%q names kvorum %s, which does not exist", text, m[1])
			}
			if m[2] == "" || !found.HasSubCommands() {
				continue
			}
			if sub, _, err := root.Find([]string{m[1], m[2]}); err != nil || sub == found {
				t.Errorf("%q names kvorum %s %s, which does not exist", text, m[1], m[2])
			}
		}
	}
}

// TestMessagesNameExistingCommandsAndFlags scans every string in the product for commands and flags
// that have been renamed or removed.
func TestMessagesNameExistingCommandsAndFlags(t *testing.T) {
	flags := map[string]bool{"enable-v2": true, "recursive": true} // from etcd 3.5 and its etcdctl
	for _, name := range []string{"no-start", "now", "no-block"} { // from install.sh and systemctl
		flags[name] = true
	}
	flags["all-changes"] = true // from the kubectl plugin
	root := cli.Kvorum.Root()
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		cmd.InitDefaultHelpFlag()
		cmd.Flags().VisitAll(func(f *pflag.Flag) { flags[f.Name] = true })
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(root)
	// Messages about applications name the flags of package host.
	var application host.Config
	hostFlags := flag.NewFlagSet("", flag.PanicOnError)
	application.AddFlags(hostFlags)
	application.AddArchiveFlags(hostFlags, nil)
	hostFlags.VisitAll(func(f *flag.Flag) { flags[f.Name] = true })
	// In prose, a command is either quoted or follows one of these words or punctuation marks.
	command := regexp.MustCompile("(?:`|\"|\\(|with |see |run |use |say |: |, |then )kvorum " +
		"([a-z-]+)(?: ([a-z-]+))?")
	root.InitDefaultHelpCmd()
	flagName := regexp.MustCompile(`--([a-z][a-z_-]+[a-z]\d?)`)
	eachText(t, func(at, text string) {
		for _, m := range flagName.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(text, " ") {
				break // a bare argument, possibly for another program
			}
			if !flags[m[1]] && config.Lookup(m[1]) == nil &&
				!strings.HasPrefix(m[1], "experimental-") {
				t.Errorf("%s: %q names --%s, which no command has", at, text, m[1])
			}
		}
		for _, m := range command.FindAllStringSubmatch(text, -1) {
			found, _, err := root.Find([]string{m[1]})
			if err != nil || found == root {
				t.Errorf("%s: %q names kvorum %s, which does not exist", at, text, m[1])
				continue
			}
			if sub, _, err := root.Find([]string{m[1], m[2]}); m[2] != "" &&
				found.HasSubCommands() && m[1] != "up" && (err != nil || sub == found) {
				t.Errorf("%s: %q names kvorum %s %s, which does not exist", at, text, m[1], m[2])
			}
		}
	})
}

// skippedDirs are directories that hold separate programs or no user-facing text.
var skippedDirs = []string{
	"lab", "kubernetes", "testdata", "tools", "examples", "host",
}

// eachText calls f for each string constant in the product's source. It skips examples and package
// host, whose programs have their own flags.
func eachText(t *testing.T, f func(at, text string)) {
	t.Helper()
	top := filepath.Join("..", "..")
	err := filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		switch name := d.Name(); {
		case d.IsDir() && (slices.Contains(skippedDirs, name) || len(name) > 2 && name[0] == '.'):
			return filepath.SkipDir
		case d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") ||
			strings.HasSuffix(name, ".pb.go"):
			return nil
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			text, isText := constantText(n)
			if isText {
				f(files.Position(n.Pos()).String(), text)
			}
			return !isText
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// constantText returns a string literal, or a concatenation that contains one. Other
// operands appear as %s.
func constantText(n ast.Node) (string, bool) {
	switch n := n.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(n.Value); err == nil && n.Kind == token.STRING {
			return text, true
		}
	case *ast.BinaryExpr:
		left, isLeft := constantText(n.X)
		right, isRight := constantText(n.Y)
		if n.Op == token.ADD && (isLeft || isRight) {
			return left + right, true
		}
	}
	return "%s", false
}
