package config

import (
	"fmt"
	"slices"
	"strings"
)

// Help returns the help text for all flags, or for the common ones only, grouped as in etcd.
func Help(common bool) string {
	var b strings.Builder
	for _, group := range Groups {
		head := false
		for i := range table {
			f := &table[i]
			if f.Group != group || common && !f.Common {
				continue
			}
			if !head {
				fmt.Fprintf(&b, "\n%s:\n", group)
				head = true
			}
			fmt.Fprintf(&b, "  --%s%s\n    %s.\n", f.Name, f.shownDefault(), f.explanation())
			if f.Kind == Gates {
				fmt.Fprintf(&b, "    Features:\n      %s\n", strings.Join(GateNames(), "\n      "))
			}
		}
	}
	return b.String()
}

func (f *Flag) shownDefault() string {
	if f.Group == Program {
		return ""
	}
	return " '" + f.Default + "'"
}

// explanation returns the help text, followed by the reason if the flag is ignored.
func (f *Flag) explanation() string {
	if f.NoEffect != "" {
		return f.Help + ". Accepted but ignored: " + f.NoEffect
	}
	return f.Help
}

// Markdown returns the flag tables of docs/reference/configuration.md.
func Markdown() string {
	var b strings.Builder
	for _, group := range Groups {
		fmt.Fprintf(&b, "\n### %s\n\n| Flag | Default | Description |\n|---|---|---|\n", group)
		for i := range table {
			f := &table[i]
			if f.Group != group {
				continue
			}
			help, value := f.Help, strings.Join(quoted([]string{f.Default}), "")
			isUnlisted := func(choice string) bool { return !strings.Contains(help, choice) }
			if f.NoEffect != "" {
				help, value = "Ignored: "+f.NoEffect, ""
			} else if slices.ContainsFunc(f.Choices, isUnlisted) {
				help += fmt.Sprintf(" (%s)", orList(quoted(f.Choices)))
			}
			fmt.Fprintf(&b, "| `--%s` | %s | %s |\n", f.Name, escaped(value), escaped(help))
		}
	}
	b.WriteString("\n" +
		"### Feature gates\n\n" +
		"| Gate | Stage in etcd | Default | In Kvorum |\n" +
		"|---|---|---|---|\n")
	for _, g := range gates {
		here := "supported"
		if g.noEffect != "" {
			here = "ignored: " + g.noEffect
		}
		fmt.Fprintf(&b, "| `%s` | %s | `%t` | %s |\n", g.name, strings.ToLower(g.stage), g.on, here)
	}
	return b.String()
}

func quoted(words []string) []string {
	var out []string
	for _, w := range words {
		if w != "" {
			out = append(out, "`"+w+"`")
		}
	}
	return out
}

func escaped(text string) string { return strings.ReplaceAll(text, "|", "\\|") }
