package differential

import (
	"context"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
)

// unscripted maps the etcdctl commands that no script runs to the reason.
var unscripted = map[string]string{}

// oneFormat maps the commands that are not run in every output format to the reason.
var oneFormat = map[string]string{
	"make-mirror":     "it prints an unformatted count every 30 seconds",
	"check perf":      "it prints the same in each format",
	"check datascale": "it prints the same in each format",
	"completion":      "it prints an unformatted shell script",
}

// TestEveryEtcdctlCommandIsInAScript walks etcdctl's command tree and fails for any command that no
// script runs.
func TestEveryEtcdctlCommandIsInAScript(t *testing.T) {
	leaves := etcdctlLeaves(t)
	if len(leaves) < 40 {
		t.Fatalf("etcdctl's completion lists only %d commands: %q", len(leaves), leaves)
	}
	formats := scriptedFormats(t, leaves)
	for _, leaf := range leaves {
		switch seen := formats[leaf]; {
		case len(seen) == 0 && unscripted[leaf] == "":
			t.Errorf("no script runs etcdctl %s", leaf)
		case len(seen) > 0 && unscripted[leaf] != "":
			t.Errorf("etcdctl %s is listed as unscripted, but a script runs it", leaf)
		case len(seen) > 0 && oneFormat[leaf] == "":
			for _, format := range outputFormats {
				if !seen[format] {
					t.Errorf("no script runs etcdctl %s with -w %s", leaf, format)
				}
			}
		}
	}
	for _, list := range []map[string]string{unscripted, oneFormat} {
		for leaf := range list {
			if !slices.Contains(leaves, leaf) {
				t.Errorf("etcdctl has no command %q, which is in a list here", leaf)
			}
		}
	}
}

// scriptedFormats returns the output formats in which the scripts run each command.
func scriptedFormats(t *testing.T, leaves []string) map[string]map[string]bool {
	t.Helper()
	out := map[string]map[string]bool{}
	for _, script := range readScripts(t) {
		for _, c := range script.commands {
			if len(c.args) == 0 {
				continue
			}
			leaf := c.path(leaves)
			if out[leaf] == nil {
				out[leaf] = map[string]bool{}
			}
			out[leaf][c.format()] = true
		}
	}
	return out
}

// etcdctlLeaves discovers etcdctl's leaf commands through its shell completion.
func etcdctlLeaves(t *testing.T) []string {
	t.Helper()
	var leaves []string
	level := [][]string{nil}
	for len(level) > 0 {
		children := make([][]string, len(level))
		var wg sync.WaitGroup
		for i, path := range level {
			wg.Go(func() { children[i] = subcommands(t.Context(), path) })
		}
		wg.Wait()
		var next [][]string
		for i, path := range level {
			if len(children[i]) == 0 {
				leaves = append(leaves, strings.Join(path, " "))
			}
			for _, child := range children[i] {
				next = append(next, append(slices.Clone(path), child))
			}
		}
		level = next
	}
	slices.Sort(leaves)
	return leaves
}

// subcommands returns a command's direct subcommands. It ignores completions without a description,
// which are argument values, and those of help, which repeat the commands.
func subcommands(ctx context.Context, path []string) (names []string) {
	if slices.Equal(path, []string{"help"}) {
		return nil
	}
	out, err := exec.CommandContext(ctx, shared.etcdctl,
		slices.Concat([]string{"__complete"}, path, []string{""})...).Output()
	if err != nil {
		return nil
	}
	for line := range strings.Lines(string(out)) {
		if name, _, ok := strings.Cut(line, "\t"); ok {
			names = append(names, name)
		}
	}
	return names
}
