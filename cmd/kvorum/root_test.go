package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/commands"
)

// eachGrouped calls f for each command that has a top-level alias, and for its subcommands.
func eachGrouped(root *cobra.Command, f func(cmd, alias *cobra.Command)) {
	var walk func(cmd, alias *cobra.Command)
	walk = func(cmd, alias *cobra.Command) {
		if name := cmd.Annotations[commands.AliasAnnotation]; name != "" {
			alias = commands.Subcommand(root, name)
		} else if alias != nil {
			alias = commands.Subcommand(alias, cmd.Name())
		}
		if alias != nil {
			f(cmd, alias)
		}
		for _, sub := range cmd.Commands() {
			walk(sub, alias)
		}
	}
	walk(root, nil)
}

func TestRootHelpFitsOnAScreen(t *testing.T) {
	const maxLines = 42
	help := runLine(t, "", "--help").out
	if n := strings.Count(help, "\n"); n > maxLines {
		t.Errorf("the help has %d lines, the limit is %d: move a command to a group", n, maxLines)
	}
	root := commands.NewRootCommand()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if listed := strings.Contains(help, "\n  "+cmd.Name()+" "); listed == cmd.Hidden {
			t.Errorf("%s: hidden is %t, listed is %t: update helpSections", cmd.Name(), cmd.Hidden,
				listed)
		}
	}
}

// TestReleasedCommandsAreInTheHelp checks that each released top-level command is still listed at
// the top level, or is the alias of a command in a group. TestReleasedSurface checks their flags.
func TestReleasedCommandsAreInTheHelp(t *testing.T) {
	root := commands.NewRootCommand()
	root.InitDefaultCompletionCmd()
	grouped := make(map[*cobra.Command]bool)
	eachGrouped(root, func(_, alias *cobra.Command) { grouped[alias] = true })
	topLevel := regexp.MustCompile(`(?m)^\tkvorum ([a-z-]+)$`)
	for _, release := range releases(t) {
		surface := readFile(t, filepath.Join(release, "surface.txt"))
		names := topLevel.FindAllStringSubmatch(surface, -1)
		if len(names) == 0 {
			t.Errorf("%s lists no commands", release)
		}
		for _, m := range names {
			if cmd := commands.Subcommand(root, m[1]); cmd == nil || cmd.Hidden && !grouped[cmd] {
				t.Errorf("kvorum %s of release %s is missing", m[1], filepath.Base(release))
			}
		}
	}
}

// TestAliasesMatchTheirCommands compares the help and a usage error under both names.
func TestAliasesMatchTheirCommands(t *testing.T) {
	eachGrouped(commands.NewRootCommand(), func(cmd, alias *cobra.Command) {
		group := "kvorum " + strings.Fields(cmd.CommandPath())[1] + " "
		for _, flag := range []string{"--help", "--hepl"} {
			output := func(c *cobra.Command) string {
				r := runLine(t, "", append(strings.Fields(c.CommandPath())[1:], flag)...)
				return strings.ReplaceAll(r.String(), group, "kvorum ")
			}
			if got, want := output(cmd), output(alias); got != want {
				t.Errorf("%s %s:\n%s\nbut the alias prints:\n%s",
					cmd.CommandPath(), flag, got, want)
			}
		}
	})
}
