package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/clientflags"
	"github.com/kvorum/kvorum/internal/commands"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

var writeDocs = flag.Bool("write-docs", false,
	"write docs/reference/cli.md instead of comparing it")

// TestCommandsAreDocumented compares docs/reference/cli.md, the reference of all commands and
// flags, with the commands.
func TestCommandsAreDocumented(t *testing.T) {
	path := filepath.Join("..", "..", "docs", "reference", "cli.md")
	root := commands.NewRootCommand()
	// These defaults depend on the machine.
	for _, d := range []struct{ command, flag, text string }{
		{"elector", "id", "HOSTNAME"}, {"sim", "workers", "CPUS"},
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
		t.Error("docs/reference/cli.md is out of date: run make docs")
	}
}

const cliIntro = `# Command-line reference

This page is generated from the commands by "make docs". "kvorum COMMAND --help" prints the same
text. For the flags of a member, see [Configuration](configuration.md).

## Command groups

"kvorum --help" lists the following commands under a group. The full name and the alias take the
same flags and do the same. This page describes each command under its alias.

GROUPS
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
	table := "| Full name | Alias |\n|---|---|\n"
	fullNames := make(map[*cobra.Command]string) // by alias
	eachGrouped(root, func(cmd, alias *cobra.Command) {
		fullNames[alias] = cmd.CommandPath()
		if alias.Hidden {
			table += fmt.Sprintf("| `%s` | [`%s`](#%s) |\n", cmd.CommandPath(), alias.CommandPath(),
				pageName(alias))
		}
	})
	b.WriteString(strings.NewReplacer(`"`, "`", "GROUPS", table).Replace(cliIntro))
	shared := sharedFlags()
	b.WriteString(flagTableHeader)
	shared.VisitAll(func(f *pflag.Flag) { b.WriteString(flagRow(f)) })
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		writeCommand(&b, cmd, fullNames[cmd], shared)
		for _, sub := range cmd.Commands() {
			if sub.Annotations[commands.AliasAnnotation] == "" {
				walk(sub)
			}
		}
	}
	walk(root)
	return b.String()
}

// writeCommand writes the section of one command. A flag that is identical to one in shared is
// only named. Tests in other packages look up a command's flags by name in its section.
// fullName is empty unless cmd is an alias.
func writeCommand(b *strings.Builder, cmd *cobra.Command, fullName string, shared *pflag.FlagSet) {
	fmt.Fprintf(b, "\n## %s\n\n%s.\n", cmd.CommandPath(), cmd.Short)
	if fullName != "" {
		fmt.Fprintf(b, "Full name: `%s`.\n", fullName)
	}
	fmt.Fprintf(b, "\n```\n%s\n```\n", cmd.UseLine())
	fmt.Fprintf(b, "\n```text\n%s\n```\n\nExamples:\n\n```sh\n%s\n```\n",
		strings.TrimSpace(cmd.Long), unindent(cmd.Example))
	if cmd.CommandPath() == "kvorum serve" {
		b.WriteString("\n[Configuration](configuration.md#all-flags) lists the flags.\n")
		return
	}
	var rows, names []string
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		switch same := shared.Lookup(f.Name); {
		case f.Name == "help" || f.Hidden:
		case same != nil && flagRow(same) == flagRow(f):
			names = append(names, "`--"+f.Name+"`")
		default:
			rows = append(rows, flagRow(f))
		}
	})
	if len(rows) > 0 {
		b.WriteString(flagTableHeader + strings.Join(rows, ""))
	}
	total := 0
	shared.VisitAll(func(*pflag.Flag) { total++ })
	if len(names) == total {
		b.WriteString("\n[Shared flags](#shared-flags): all\n")
	} else if len(names) > 0 {
		line := "[Shared flags](#shared-flags):"
		for i, name := range names {
			if len(line)+len(name) > 98 {
				b.WriteString("\n" + line)
				line = name
			} else {
				line += " " + name
			}
			if i < len(names)-1 {
				line += ","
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
	if f.DefValue != "" {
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
