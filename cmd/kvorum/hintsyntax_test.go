package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/ops/errhint"
)

// commandInText matches a kvorum command line in a message, up to the next punctuation.
var commandInText = regexp.MustCompile(
	"(?m)(?:^|[\\s`\"(])kvorum ([a-z](?:[^`\"();,:.|\n]|[,:.][^\\s`\"])*)")

// memberPackages are the directories below internal/ whose messages are printed by a member, under
// the names serve and etcd.
var memberPackages = []string{
	"cluster/bootstrap", "cluster/membership", "feature/pki", "lifecycle", "member", "node",
	"node/config", "node/daemon",
}

// TestSuggestedCommandLinesParse checks each command line in a message against the command that it
// names: the flags must be its own, and a line with flags needs its arguments. In a member's
// messages, every other flag must be a member flag.
func TestSuggestedCommandLinesParse(t *testing.T) {
	root := cli.Kvorum.Root()
	scanned := make(map[string]bool)
	check := func(at, text string) {
		text = strings.ReplaceAll(text, "kubectl kvorum", "kubectl-kvorum") // another program
		for _, m := range commandInText.FindAllStringSubmatch(text, -1) {
			if strings.HasPrefix(m[1], "put --lease") {
				continue // help texts that refer to the flag, or compute its value in a shell
			}
			if problem := commandLineProblem(root, strings.Fields(m[1])); problem != "" {
				t.Errorf("%s: \"kvorum %s\": %s", at, m[1], problem)
			}
		}
		dir := strings.TrimPrefix(filepath.ToSlash(filepath.Dir(at)), "../../internal/")
		if !slices.Contains(memberPackages, dir) {
			return
		}
		scanned[dir] = true
		rest := text
		for _, m := range commandInText.FindAllString(text, -1) {
			rest = strings.Replace(rest, m, " ", 1)
		}
		for _, name := range errhint.Flags(rest) {
			if !memberHas(name) {
				t.Errorf("%s: %q names --%s, which a member does not have", at, text, name)
			}
		}
	}
	eachText(t, check)
	for _, dir := range memberPackages {
		if !scanned[dir] {
			t.Errorf("no messages found in internal/%s: update memberPackages", dir)
		}
	}
	alerts, err := os.ReadFile(filepath.Join("..", "..", "deploy", "monitoring", "alerts.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	check("alerts.yaml", string(alerts))
	for _, wrong := range []string{"get -o json", "status --prefix", "serve --endpoints x"} {
		if commandLineProblem(root, strings.Fields(wrong)) == "" {
			t.Errorf("the check accepts kvorum %s", wrong)
		}
	}
}

// memberHas reports whether both serve and etcd accept the flag.
func memberHas(name string) bool {
	for _, d := range []config.Dialect{config.Serve, config.Etcd} {
		_, err := config.Load(config.Input{Dialect: d, Arguments: []string{"--help", "--" + name}})
		if err != nil && strings.Contains(err.Error(), "unknown flag") {
			return false
		}
	}
	return true
}

// commandLineProblem returns what is wrong with the words that follow "kvorum". The line
// ends at the first word of prose: a lowercase word that is not the value of a flag.
func commandLineProblem(root *cobra.Command, words []string) string {
	cmd := root
	for len(words) > 0 {
		i := slices.IndexFunc(cmd.Commands(), func(c *cobra.Command) bool {
			return c.Name() == words[0]
		})
		if i < 0 {
			break
		}
		cmd, words = cmd.Commands()[i], words[1:]
	}
	if cmd == root || len(words) > 0 && words[0] == "gateway" {
		return "" // TestMessagesNameExistingCommandsAndFlags checks command names
	}
	cmd.InitDefaultHelpFlag()
	hasFlags, hasArguments := false, false
	for i := 0; i < len(words) && words[i] != "--"; i++ {
		if !strings.HasPrefix(words[i], "-") || words[i] == "-" {
			prose := proseWord.MatchString(words[i]) &&
				(hasFlags || hasArguments || !strings.Contains(cmd.Use, " "))
			if hasArguments = true; prose {
				break
			}
			continue
		}
		name, _, hasValue := strings.Cut(strings.TrimLeft(words[i], "-"), "=")
		if name == "help" || strings.Contains(name, "%") {
			return ""
		}
		exists, takesValue := flagOf(cmd, name)
		if !exists {
			return "the command has no flag " + words[i]
		}
		if hasFlags = true; takesValue && !hasValue {
			i++
		}
	}
	required := strings.Fields(cmd.Use)[1:]
	// With --prefix, the key is optional.
	if hasFlags && !hasArguments && len(required) > 0 && placeholder.MatchString(required[0]) &&
		!strings.Contains(cmd.Use, "|") && !slices.Contains(words, "--prefix") {
		return "it lacks " + required[0]
	}
	return ""
}

var (
	proseWord   = regexp.MustCompile(`^[a-z]+$`)
	placeholder = regexp.MustCompile(`^[A-Z-]+$`)
)

func flagOf(cmd *cobra.Command, name string) (exists, takesValue bool) {
	if cmd.DisableFlagParsing {
		f := config.Lookup(name)
		return memberHas(name), f != nil && f.Kind != config.Bool
	}
	f := cmd.Flag(name)
	if len(name) == 1 {
		f = cmd.Flags().ShorthandLookup(name)
	}
	return f != nil, f != nil && f.NoOptDefVal == ""
}
