package main

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli"
)

// splitCommands returns the commands that the help lists, starting with cmd, and the aliases.
func splitCommands(cmd *cobra.Command) (visible, aliases []*cobra.Command) {
	visible = append(visible, cmd)
	for _, sub := range cmd.Commands() {
		v, a := splitCommands(sub)
		visible, aliases = append(visible, v...), append(aliases, a...)
	}
	if cmd.Hidden {
		return nil, append(visible, aliases...)
	}
	return visible, aliases
}

func TestRootHelpFitsOnAScreen(t *testing.T) {
	const maxLines = 42
	help := runLine(t, "", "--help").out
	if n := strings.Count(help, "\n"); n > maxLines {
		t.Errorf("the help has %d lines, the limit is %d: use another Section", n, maxLines)
	}
	root := cli.Kvorum.Root()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		entry := regexp.MustCompile(fmt.Sprintf(`(?m)^  (%s |\w+:.* %[1]s(,|$))`, cmd.Name()))
		if listed := entry.MatchString(help); listed == cmd.Hidden {
			t.Errorf("%s: hidden is %t, listed is %t: fix its Section", cmd.Name(), cmd.Hidden,
				listed)
		}
	}
}

func TestEachJobHasOneCommand(t *testing.T) {
	visible, aliases := splitCommands(cli.Kvorum.Root())
	byText := make(map[string]string)
	for _, cmd := range visible {
		if other := byText[cmd.Short+cmd.Long]; other != "" {
			t.Errorf("the help lists both %s and %s", other, cmd.CommandPath())
		}
		byText[cmd.Short+cmd.Long] = cmd.CommandPath()
	}
	for _, cmd := range aliases {
		if cmd.Name() != "move-leader" { // etcdctl's name
			t.Errorf("%s is hidden: list it in the help, or delete it", cmd.CommandPath())
		}
	}
}

// TestTextsUseNoAliases scans the product's strings, the console, the manual and the deployments.
func TestTextsUseNoAliases(t *testing.T) {
	_, aliases := splitCommands(cli.Kvorum.Root())
	var names []string
	for _, cmd := range aliases {
		names = append(names, cmd.CommandPath())
	}
	check := func(at, text string) {
		if strings.HasPrefix(text, "  kvorum move-leader") {
			return // that command's own example
		}
		text = strings.Join(strings.Fields(text), " ")
		for _, name := range names {
			if strings.Contains(text, name) {
				t.Errorf("%s: replace %q with the name that the help shows", at, name)
			}
		}
	}
	eachText(t, check)
	for _, pattern := range []string{
		"README.md", "docs/*/*.md", "docs/*/*/*.md", "internal/api/console/page/*.js",
		"deploy/*/*.yaml", "deploy/chart/templates/*.*",
	} {
		paths, _ := filepath.Glob(filepath.Join("..", "..", pattern))
		if len(paths) == 0 {
			t.Errorf("no file matches %s", pattern)
		}
		for _, path := range paths {
			check(path, readFile(t, path))
		}
	}
}
