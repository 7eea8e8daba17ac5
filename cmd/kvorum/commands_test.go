package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/ctl"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

var writeDocs = flag.Bool("write-docs", false,
	"write docs/reference/cli.md instead of comparing it")

// TestCommandsAreDocumented compares docs/reference/cli.md, the reference of all commands and
// flags, with the commands.
func TestCommandsAreDocumented(t *testing.T) {
	path := filepath.Join("..", "..", "docs", "reference", "cli.md")
	root := cli.Kvorum.Root()
	// These defaults depend on the machine.
	for _, d := range []struct{ command, flag, text string }{
		{"elector", "id", "HOSTNAME"},
	} {
		cmd, _, err := root.Find([]string{d.command})
		if err != nil {
			t.Fatal(err)
		}
		cmd.Flags().Lookup(d.flag).DefValue = d.text
	}
	want := commandsPage(root)
	if *writeDocs {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if strings.ReplaceAll(string(got), "\r\n", "\n") != want {
		t.Error("docs/reference/cli.md is out of date: run make generate")
	}
}

const cliIntro = `# Command-line reference

This page is generated from the commands by "make generate". "kvorum COMMAND --help" prints the same
text. For the flags of a member, see [Configuration](configuration.md).

etcdctl's "move-leader" also works, but is not listed.

## kvorumctl

"kvorumctl" is the client without the server. It has every command and flag on this page, with the
same syntax, except these:

MISSING

## Empty values and confirmations

An empty flag value is a usage error, unless the flag's description gives it a meaning. So is an
empty KVORUM_ENDPOINTS or ETCDCTL_ENDPOINTS; other empty variables count as unset. An empty argument
is accepted only as a value, a key prefix, or an argument of another program.

A command that changes all keys, their quota or access to them because of an empty prefix prompts
for confirmation. Without a terminal, every command that would prompt fails unless you pass --yes.

## Exit status

` + cmdutil.ExitStatusHelp + `
## Shared flags

These flags have the same meaning in every command that accepts them. Each command's section lists
the ones that it accepts.
`

// sharedFlags returns the connection and output flags, which the page describes only once.
func sharedFlags() *pflag.FlagSet {
	cmd := &cobra.Command{}
	new(clientflags.Flags).Add(cmd)
	new(terminal.OutputFlag).Add(cmd)
	return cmd.Flags()
}

func commandsPage(root *cobra.Command) string {
	var b strings.Builder
	missing := `- "` + strings.Join(ctl.Kvorumctl.Missing, "\"\n- \"") + `"`
	b.WriteString(strings.ReplaceAll(strings.Replace(cliIntro, "MISSING", missing, 1), `"`, "`"))
	shared := sharedFlags()
	b.WriteString(flagTableHeader)
	shared.VisitAll(func(f *pflag.Flag) { b.WriteString(flagRow(f)) })
	visible, _ := splitCommands(root)
	described := make(map[string]*cobra.Command)
	for _, cmd := range visible {
		writeCommand(&b, cmd)
		writeFlags(&b, cmd, shared, described)
	}
	return b.String()
}

// writeCommand writes the description of a command. It omits a synopsis or an example that only
// repeats the heading or an earlier example, and the examples of subcommands, which follow.
func writeCommand(b *strings.Builder, cmd *cobra.Command) {
	fmt.Fprintf(b, "\n## %s\n\n```text\n", cmd.CommandPath())
	if cmd.Use != cmd.Name() {
		fmt.Fprintf(b, "%s\n\n", strings.TrimSuffix(cmd.UseLine(), " [flags]"))
	}
	fmt.Fprintf(b, "%s\n```\n", strings.TrimSpace(cmd.Long))
	if cmd.HasSubCommands() && !cmd.HasAvailableLocalFlags() {
		return
	}
	var examples []string
	for line := range strings.SplitSeq(unindent(cmd.Example), "\n") {
		plain := strings.TrimSuffix(line, " -o json")
		ofSubcommand := slices.ContainsFunc(cmd.Commands(), func(sub *cobra.Command) bool {
			return strings.HasPrefix(line, sub.CommandPath())
		})
		if plain != cmd.CommandPath() && !slices.Contains(examples, plain) && !ofSubcommand {
			examples = append(examples, line)
		}
	}
	if len(examples) > 0 {
		fmt.Fprintf(b, "\n```sh\n%s\n```\n", strings.Join(examples, "\n"))
	}
}

// writeFlags writes the flags of a command. A flag that the page has already described is only
// named: described maps each row to the first command that has it. Tests in other packages look up
// a command's flags by name in its section.
func writeFlags(
	b *strings.Builder, cmd *cobra.Command, shared *pflag.FlagSet,
	described map[string]*cobra.Command,
) {
	if cmd.CommandPath() == "kvorum serve" {
		b.WriteString("\n[Configuration](configuration.md#all-flags) lists the flags.\n")
		return
	}
	const sharedLink = "[Shared flags](#shared-flags):"
	rows, names := "", make(map[string][]string) // by the link to their description
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		row, name := flagRow(f), "`--"+f.Name+"`"
		switch same, first := shared.Lookup(f.Name), described[row]; {
		case f.Name == "help" || f.Hidden:
		case same != nil && flagRow(same) == row:
			names[sharedLink] = append(names[sharedLink], name)
		case first != nil:
			link := fmt.Sprintf("As for [%s](#%s):",
				strings.TrimPrefix(first.CommandPath(), "kvorum "), pageName(first))
			names[link] = append(names[link], name)
		default:
			rows, described[row] = rows+row, cmd
		}
	})
	if rows != "" {
		b.WriteString(flagTableHeader + rows)
	}
	total := 0
	shared.VisitAll(func(*pflag.Flag) { total++ })
	if len(names[sharedLink]) == total {
		names[sharedLink] = []string{"all"}
	}
	for _, line := range slices.Sorted(maps.Keys(names)) {
		for name := range strings.FieldsSeq(strings.Join(names[line], ", ")) {
			if len(line)+len(name) > 99 {
				b.WriteString("\n" + line)
				line = name
			} else {
				line += " " + name
			}
		}
		b.WriteString("\n" + line + "\n")
	}
}

const flagTableHeader = "\n| Flag | Default | Description |\n|---|---|---|\n"

// flagRow returns the table row that describes a flag.
func flagRow(f *pflag.Flag) string {
	name := "`--" + f.Name + "`"
	if f.Shorthand != "" {
		name = "`-" + f.Shorthand + "`, " + name
	}
	value := ""
	if f.DefValue != "" && f.DefValue != "false" && f.DefValue != "[]" {
		value = "`" + f.DefValue + "`"
	}
	return fmt.Sprintf("| %s | %s | %s |\n", name, value, strings.ReplaceAll(f.Usage, "|", "\\|"))
}

// unindent removes two leading spaces from every line.
func unindent(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimPrefix(lines[i], "  ")
	}
	return strings.Join(lines, "\n")
}
