package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// printedCommand returns the arguments of the kvorum command that a result suggests.
func printedCommand(t *testing.T, r result, more ...string) []string {
	t.Helper()
	_, line, found := strings.Cut(r.errOut, "run:\n  kvorum ")
	if !found {
		t.Fatalf("no command is printed: %v", r)
	}
	line, _, _ = strings.Cut(line, "\n")
	return append(strings.Fields(strings.ReplaceAll(line, "'", "")), more...)
}

func TestPrintedUndoTakesBackOnlyItsOwnChanges(t *testing.T) {
	s := startServed(t, "http")
	at := "--endpoints=" + s.client
	mustRun(t, []string{at}, "put /app/a first", "put /app/b second", "put /app/c third")
	const before = "^/app/a\tfirst\n/app/b\tsecond\n/app/c\tthird\n/app/colleague\t%d\n$"
	for i, change := range []string{
		"del --prefix /app/", "subtree import - --prefix=/app/ --prune --max-txn-ops=1",
		"subtree rename /app/ /old/",
	} {
		mustRun(t, []string{at}, "del /app/colleague")
		changed := runLine(t, `{"a": "changed", "d": "new"}`, append(strings.Fields(change), at)...)
		mustRun(t, []string{at}, fmt.Sprint("put /app/colleague ", i))
		expect(t, exitUsage, printedCommand(t, changed), `+ /app/b = "second"`, "pass --yes")
		undone := runLine(t, "", printedCommand(t, changed, "--yes")...)
		expectOutput(t, s, "get --prefix", 0, fmt.Sprintf(before, i))
		expect(t, 0, printedCommand(t, changed, "--yes"), "No changes")
		redone := runLine(t, "", printedCommand(t, undone, "--yes")...)
		expectOutput(t, s, "get /app/b", exitFailure, "not found")
		expect(t, 0, printedCommand(t, redone, "--yes"))
	}
}

func TestUndoSkipsWhatTheUserHasNotSeen(t *testing.T) {
	s := startServed(t, "http")
	at := []string{"--endpoints=" + s.client}
	mustRun(t, at, "put s/a 1", "put s/b 1", "put s/c 1", "put s/a bad", "put s/b bad", "del s/c")
	reviewed := runLine(t, "", "undo", "s/", "--to=4", "--dry-run", at[0])
	mustRun(t, at, "put s/b fixed", "put s/new unseen")
	expect(t, exitFailure, printedCommand(t, reviewed), "Skipping 1 key that changed later: s/b")
	expect(t, exitFailure, printedCommand(t, reviewed), "Skipping 1 key", "2 keys up to date")
	expectOutput(t, s, "get --prefix s/", 0, "^s/a\t1\ns/b\tfixed\ns/c\t1\ns/new\tunseen\n$")
	expectOutput(t, s, "undo --revert 6 --yes", exitFailure, "1 key that changed later: s/b")
	expectOutput(t, s, "undo x/ --revert 6 --yes", exitFailure, "has not changed any")
	for _, line := range []string{
		"undo --to 4 --yes", "undo --revert 5-6 --yes", "undo s/ --yes", "undo s/ --to soon",
		"undo s/ --to 4 --revert 5", "undo s/ --to 2999-01-01",
		"undo s/ --revert 5 6 --yes", "diff s/ --from 5 --to 4",
	} {
		expectOutput(t, s, line, exitUsage, "")
	}
}

func TestUndoSelectsOnlyWhatItsArgumentNames(t *testing.T) {
	s := startServed(t, "http")
	at := "--endpoints=" + s.client
	mustRun(t, []string{at}, "put u/1 a", "put u/10 a", "put u/1 b", "put u/10 b", "put u/11 b")
	expectOutput(t, s, "undo u/1 --to 3 --yes", 0, "0 created, 1 updated, 0 deleted")
	expectOutput(t, s, "undo u --to 3 --yes", exitFailure, "no key matches u.*--prefix")
	expectOutput(t, s, "undo u/ --to 1d --yes", exitFailure, "had no keys yet")
	expectOutput(t, s, "undo u/1 --prefix --to 3 --yes", 0, "0 created, 1 updated, 1 deleted")
	expect(t, 0, []string{"put", "--quoted", `"u\x00/k"`, "v", at})
	for prefix, want := range map[string]string{"u/1": "2 created", `"u\x00/"`: "1 created"} {
		deleted := runLine(t, "", "del", "--prefix", "--quoted", prefix, at)
		expect(t, 0, printedCommand(t, deleted, "--yes"), want)
	}
}

func TestUndoLeavesLeasedKeysToTheirHolder(t *testing.T) {
	s := startServed(t, "http")
	at := []string{"--endpoints=" + s.client}
	mustRun(t, at, "lease grant 600 --id 1", "lease grant 600 --id 2", "put l/config 1",
		"put l/released x --lease 1", "put l/expired x --lease 2", // revision 4
		"del l/released", "lease revoke 2", "put l/held x --lease 1", "put l/config 1 --lease 1")
	expectOutput(t, s, "undo l/ --to 4 --yes", 0,
		`(?s)l/config \(only the lease.*3 keys with a lease.*l/expired, l/held, l/released`)
	expectOutput(t, s, "undo l/ --to 4 --yes --include-leased", 0,
		`(?s)1 created, 0 updated, 1 deleted.*1 key whose lease has expired: l/expired`)
	mustRun(t, at, "lease revoke 1")
	expectOutput(t, s, "get --prefix l/", 0, "^l/config\t1\n$")
}

func TestPastOfAPrefixSurvivesCompaction(t *testing.T) {
	archive := t.TempDir()
	s := startServed(t, "http", "--bcrypt-cost=4", "--archive="+archive)
	at := []string{"--endpoints=" + s.client}
	mustRun(t, at, "user add root:pw", "user grant-role root root", "user add ada:pw", "role add a",
		"role grant-permission a readwrite a/ --prefix", "role grant-permission a read b/ --prefix",
		"user grant-role ada a", "put a/x good", "put b/x good", "put secret old", "auth enable")
	root := append(at, "--user=root:pw")
	good := time.Now().Format(time.RFC3339Nano)
	awaitArchived(t, archive, 4)
	mustRun(t, root, "put a/x bad", "put a/y bad", "put b/x bad", "put secret new")
	const row = ` +20\S+ +put +%s +\S+ +%s +%s\n`
	history := "\n6" + fmt.Sprintf(row, "root", "a/y", "bad") +
		"5" + fmt.Sprintf(row, "root", "a/x", "bad")
	first := "2" + fmt.Sprintf(row, "-", "a/x", "good")
	for range 2 {
		for line, want := range map[string]string{
			"get a/x --at " + good:                    "^good$",
			"get a/x --rev 2":                         "^good$",
			"subtree export a/ --at " + good:          `"value": "good"`,
			"history a/ --prefix --since " + good:     history + "$",
			"history a/ --prefix --since 1h":          history + first,
			"history a/ --prefix --since 1 --limit 1": "add --before 6\n$",
			"undo a/ --dry-run --to " + good:          `~ a/x = "good" \(was "bad"\)\n- a/y`,
			"undo a/ --dry-run --revert 5":            `~ a/x = "good"`,
		} {
			expectOutput(t, s, line+" --user=ada:pw", 0, want)
		}
		expectOutput(t, s, "diff a/ --from 2 --to 5 --user=ada:pw", exitFailure,
			`^~ a/x = "bad" \(was "good"\)\nFrom revision 2 to revision 5`)
		for _, line := range []string{
			"get secret --at " + good, "history s --prefix --since 1h", "undo b/ --to 4 --yes",
			"undo --revert 5 --yes",
		} {
			expectOutput(t, s, line+" --user=ada:pw", exitDenied, "permission denied")
		}
		runLine(t, "", "compact", "8", root[0], root[1])
	}
	expectOutput(t, s, "history a/ --prefix --user=ada:pw", exitFailure, "add --since")
	expectOutput(t, s, "undo a/ --yes --user=ada:pw --to "+good, 0, "1 updated, 1 deleted")
	file := filepath.Join(t.TempDir(), "a.yaml")
	for value, status := range map[string]int{"good": 0, "other": exitFailure} {
		if err := os.WriteFile(file, []byte("x: "+value), 0o600); err != nil {
			t.Fatal(err)
		}
		expectOutput(t, s, "diff a/ --user=ada:pw --file "+file, status, "to the file")
	}
	if err := os.WriteFile(file, []byte("x: {y: 1}"), 0o600); err != nil {
		t.Fatal(err)
	}
	expectOutput(t, s, "diff --user=ada:pw --file "+file, exitUsage, "as in kvorum diff /app/")
	parts, _ := filepath.Glob(filepath.Join(archive, "run-*", "base-*", "part-*"))
	index, _ := filepath.Glob(filepath.Join(archive, "run-*", "index-*"))
	for _, part := range append(parts, index...) {
		must(t)(nil, os.WriteFile(part, []byte("corrupt"), 0o600))
	}
	expectOutput(t, s, "get a/x --rev 2 --user=ada:pw", exitUnavailable, `^[^/]*a/x[^/]*$`)
	expectOutput(t, s, "get a/x --rev 2 --user=root:pw", exitUnavailable, `/part-`)
	expectOutput(t, s, "get a/ --prefix --rev 2 --sort-by mod --user=ada:pw", exitFailure,
		"read in ascending key order")
	if err := os.Rename(archive, archive+".unmounted"); err != nil {
		t.Fatal(err)
	}
	expectOutput(t, s, "get a/x --rev 2 --user=ada:pw", exitUnavailable, "failed to read the comp")
}

func TestCompactedPastWithoutArchiveIsAnError(t *testing.T) {
	s := startServed(t, "http")
	mustRun(t, []string{"--endpoints=" + s.client}, "put a 1", "put a 2", "put a 3", "compact 3")
	expectOutput(t, s, "undo a --to 1h --yes", exitFailure, "no --archive.*or revision 3")
	expectOutput(t, s, "undo a --to 2 --yes", exitFailure, "no --archive: specify revision 3 or")
	expectOutput(t, s, "undo --revert 3 --yes", exitFailure, "no --archive")
	expectOutput(t, s, "diff a --from 1h", exitUsage, "no --archive")
	expectOutput(t, s, "diff a --file missing.yaml", exitUsage, "missing.yaml")
	expectOutput(t, s, "get a --rev 2", exitFailure, "required revision has been compacted")
	expectOutput(t, s, "history a --since 1h", 0, `(?s)\n4 .*up to revision 3 are missing`)
	expectOutput(t, s, "history a --prefix --before 99", 0, `\n4 `)
	expectOutput(t, s, "undo a --to 3 --yes", 0, "1 updated")
}
