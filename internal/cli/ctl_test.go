package cli

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/ctl"
	"github.com/kvorum/kvorum/internal/cli/program"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
)

var writeDocs = flag.Bool("write-docs", false, "regenerate ctl/missing.txt")

// runCtlVariable makes the test binary run as kvorumctl, whose name is a setting of the process.
const runCtlVariable = "TEST_RUN_KVORUMCTL"

func TestMain(m *testing.M) {
	if os.Getenv(runCtlVariable) != "" {
		ctl.Kvorumctl.Main()
	}
	m.Run()
}

// compareTrees checks that client is a part of full, and returns the rest.
func compareTrees(t *testing.T, full, client *cobra.Command) (missing []string) {
	path := strings.TrimPrefix(full.CommandPath()+" ", "kvorum ")
	if full.HasParent() && (full.Use != client.Use ||
		!maps.Equal(full.Annotations, client.Annotations)) {
		t.Errorf("%s: the usage or the traits differ", path)
	}
	describe := func(f *pflag.Flag) string {
		return fmt.Sprint(f.Shorthand, f.Value.Type(), f.DefValue, f.NoOptDefVal, f.Annotations,
			strings.ReplaceAll(f.Usage, "kvorumctl", "kvorum"))
	}
	full.Flags().VisitAll(func(f *pflag.Flag) {
		if client.Flags().Lookup(f.Name) == nil {
			missing = append(missing, path+"--"+f.Name)
		}
	})
	client.Flags().VisitAll(func(f *pflag.Flag) {
		if same := full.Flags().Lookup(f.Name); same == nil || describe(same) != describe(f) {
			t.Errorf("%s--%s differs in kvorum", path, f.Name)
		}
	})
	for _, sub := range client.Commands() {
		if program.Subcommand(full, sub.Name()) == nil {
			t.Errorf("kvorum lacks %s%s", path, sub.Name())
		}
	}
	for _, sub := range full.Commands() {
		if same := program.Subcommand(client, sub.Name()); same != nil {
			missing = append(missing, compareTrees(t, sub, same)...)
		} else {
			missing = append(missing, path+sub.Name())
		}
	}
	return missing
}

func TestKvorumctlIsASubset(t *testing.T) {
	bare := *ctl.Kvorumctl
	bare.Missing = nil // otherwise hidden commands stand in for the missing ones
	missing := compareTrees(t, Kvorum.Root(), bare.Root())
	if *writeDocs {
		text := strings.Join(missing, "\n") + "\n"
		if err := os.WriteFile("ctl/missing.txt", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !slices.Equal(missing, ctl.Kvorumctl.Missing) {
		t.Errorf(`ctl/missing.txt must list %q: run "make generate"`, missing)
	}
}

// ctlMention matches a text that kvorumctl must adapt.
func ctlMention() *regexp.Regexp {
	var names []string
	for _, c := range ctl.Kvorumctl.Commands {
		names = append(names, c.Name)
	}
	return regexp.MustCompile(`^kvorum: |(^|[\s"(` + "`" + `])kvorum\s(` +
		strings.Join(names, "|") + `)\b`)
}

// withoutMissing removes the mentions of commands that only kvorum has.
func withoutMissing(text string) string {
	for _, missing := range ctl.Kvorumctl.Missing {
		text = strings.ReplaceAll(text, "kvorum "+missing, "")
	}
	return strings.ReplaceAll(text, "kubectl kvorum", "")
}

func helpOf(root *cobra.Command) string {
	var b strings.Builder
	walkCommands(root, func(cmd *cobra.Command) {
		fmt.Fprintln(&b, cmd.Short, cmd.Long, cmd.Example, cmd.Flags().FlagUsages())
	})
	return b.String()
}

func TestKvorumctlHelpNamesKvorumctl(t *testing.T) {
	help := helpOf(ctl.Kvorumctl.Root())
	if found := ctlMention().FindAllString(withoutMissing(help), -1); found != nil {
		t.Errorf("the help mentions %q", found)
	}
	for _, missing := range ctl.Kvorumctl.Missing {
		if strings.Contains(help, "kvorumctl "+missing) {
			t.Errorf("the help mentions kvorumctl %s", missing)
		}
	}
}

// TestMessagesAreAdapted finds the messages in functions that bypass package progname.
func TestMessagesAreAdapted(t *testing.T) {
	deps, err := os.ReadFile("../../testdata/deps/cmd-kvorumctl.txt")
	if err != nil {
		t.Fatal(err)
	}
	mention, help, positions := ctlMention(), helpOf(Kvorum.Root()), token.NewFileSet()
	adapts := regexp.MustCompile(`^&\{(progname \w+|usage Errorf|cmdutil InsteadOfFlag)\}$`)
	adapted, buildsCommand := 0, false
	inspect := func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GenDecl: // a constant is adapted where it is used
			return false
		case *ast.FuncDecl:
			name := strings.ToLower(n.Name.Name)
			buildsCommand = strings.HasPrefix(name, "new") || strings.HasPrefix(name, "add")
		case *ast.CallExpr:
			if adapts.MatchString(fmt.Sprint(n.Fun)) {
				adapted++
				return false
			}
		case *ast.BasicLit:
			text, _ := strconv.Unquote(n.Value)
			isHelp := buildsCommand && strings.Contains(help, text)
			if !isHelp && mention.MatchString(withoutMissing(text)) {
				t.Errorf("%s: pass %s through package progname", positions.Position(n.Pos()),
					n.Value)
			}
		}
		return true
	}
	for _, dir := range regexp.MustCompile(`internal/(cli|ops)/.*`).FindAll(deps, -1) {
		files, _ := filepath.Glob(filepath.Join("../..", string(dir), "*.go"))
		for _, name := range files {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(file, inspect)
		}
	}
	if adapted == 0 {
		t.Error("no message was found")
	}
}

func TestKvorumctlEndToEnd(t *testing.T) {
	endpoint := startMember(t)
	dir := t.TempDir()
	for _, c := range []struct {
		line   string // "|" separates the arguments
		status int
		want   string
	}{
		{"put|kvorum get|kvorum status", 0, "OK"},
		{"get|kvorum get", 0, "kvorum status"},
		{"get|run kvorum get", 1, "run kvorum get"},
		{"status", 0, "leader"},
		{"top", 0, "Averages"},
		{"snapshot|save|s.db", 0, "saved s.db"},
		{"snapshot|status|s.db", 0, "HASH"},
		{"snapshot|save|--all|all", 0, "root.db"},
		{"subtree|export|kvorum|--file|keys.yaml", 0, ""},
		{"lease|revoke|1", 1, "kvorumctl lease list"},
		{"put", 2, "kvorumctl: put requires KEY and VALUE, for example: kvorumctl put"},
		{"put|k|v|--ttl=1", 2, "kvorumctl lease grant"},
		{"version", 0, "kvorumctl " + buildinfo.Version},
		{"serve|--name|a", 2, `"serve" is only in the server binary`},
		{"snapshot|restore|--help", 2, `"snapshot restore" is only in the server binary`},
		{"changes|--archive=a", 2, "only in the server binary"},
	} {
		self, _ := os.Executable()
		cmd := exec.CommandContext(t.Context(), self, strings.Split(c.line, "|")...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), runCtlVariable+"=1", "KVORUM_ENDPOINTS="+endpoint)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != c.status || !strings.Contains(string(out), c.want) {
			t.Errorf("%s: %v: %s", c.line, err, out)
		}
	}
}

func startMember(t *testing.T) (endpoint string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	endpoint = "http://" + l.Addr().String()
	n, err := node.Open(t.Context(), node.Config{
		Server: member.Config{
			Name: member.DefaultName, DataDir: t.TempDir(),
			Tuning: member.Tuning{TickInterval: 10 * time.Millisecond},
		},
		ClientListeners: []net.Listener{l},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return endpoint
}
