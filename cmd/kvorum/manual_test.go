package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/ctl"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
)

var manualDir = flag.String("write-manual", "",
	"write the version, manual pages and shell completions to this directory")

// TestWriteManual is run by make packages.
func TestWriteManual(t *testing.T) {
	if *manualDir == "" {
		t.Skip("only with -write-manual")
	}
	writeManual(t, *manualDir)
}

// writeManual generates a manual page for every command, and the shell completion scripts.
func writeManual(t *testing.T, to string) {
	t.Helper()
	writeManualOf(t, cli.Kvorum.Root(), to)
	writeManualOf(t, ctl.Kvorumctl.Root(), to)
}

func writeManualOf(t *testing.T, root *cobra.Command, to string) {
	t.Helper()
	pages, completions := filepath.Join(to, "man"), filepath.Join(to, "completions")
	if err := errors.Join(os.MkdirAll(pages, 0o755), os.MkdirAll(completions, 0o755),
		os.WriteFile(filepath.Join(to, "version"), []byte(buildinfo.Version+"\n"), 0o644),
		root.GenBashCompletionFileV2(filepath.Join(completions, root.Name()+".bash"), true),
		root.GenZshCompletionFile(filepath.Join(completions, root.Name()+".zsh")),
		root.GenFishCompletionFile(filepath.Join(completions, root.Name()+".fish"), true),
		root.GenPowerShellCompletionFileWithDesc(filepath.Join(completions, root.Name()+".ps1")),
	); err != nil {
		t.Fatal(err)
	}
	var write func(c *cobra.Command)
	write = func(c *cobra.Command) {
		name := filepath.Join(pages, pageName(c)+".1")
		if err := os.WriteFile(name, []byte(manualPage(c)), 0o644); err != nil {
			t.Fatal(err)
		}
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				write(sub)
			}
		}
	}
	write(root)
}

func pageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// control matches the characters that start a roff request at the beginning of a line.
var control = regexp.MustCompile(`(?m)^[.']`)

// roff escapes text for a manual page.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(strings.TrimRight(text, "\n"))
	return control.ReplaceAllString(text, `\&$0`)
}

// manualPage returns the manual page of a command.
func manualPage(c *cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 \"\" \"kvorum %s\" Kvorum\n.ad l\n.nh\n",
		strings.ToUpper(pageName(c)), buildinfo.Version)
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n.SH SYNOPSIS\n%s\n.SH DESCRIPTION\n%s\n",
		pageName(c), roff(c.Short), roff(c.UseLine()), roff(c.Long))
	fmt.Fprintf(&b, ".SH EXAMPLES\n.nf\n%s\n.fi\n", roff(c.Example))
	var flags strings.Builder
	switch c.Name() {
	case "serve", cmdutil.EtcdName:
		verbatim(&flags, config.Help(false))
	default:
		c.NonInheritedFlags().VisitAll(func(f *pflag.Flag) { writeFlag(&flags, f) })
		c.InheritedFlags().VisitAll(func(f *pflag.Flag) { writeFlag(&flags, f) })
	}
	if flags.Len() > 0 {
		b.WriteString(".SH OPTIONS\n" + flags.String())
	}
	var others []string
	if c.HasParent() {
		others = append(others, pageName(c.Parent()))
	}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			others = append(others, pageName(sub))
		}
	}
	b.WriteString(".SH SEE ALSO\n")
	for i, name := range others {
		end := ","
		if i == len(others)-1 {
			end = ""
		}
		fmt.Fprintf(&b, ".BR %s (1)%s\n", roff(name), end)
	}
	return b.String()
}

func verbatim(b *strings.Builder, text string) {
	fmt.Fprintf(b, ".nf\n%s\n.fi\n", roff(strings.TrimLeft(text, "\n")))
}

func writeFlag(b *strings.Builder, f *pflag.Flag) {
	if f.Hidden {
		return
	}
	value, usage := pflag.UnquoteUsage(f)
	short := ""
	if f.Shorthand != "" {
		short = `\fB\-` + f.Shorthand + `\fR, `
	}
	if f.DefValue != "" && f.DefValue != "false" && f.DefValue != "[]" {
		usage += " (" + f.DefValue + " by default)"
	}
	fmt.Fprintf(b, ".TP\n%s\\fB\\-\\-%s\\fR \\fI%s\\fR\n%s\n", short, roff(f.Name), value,
		roff(usage))
}
