package upgrade

import (
	"io/fs"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

// TestRefusalLeavesTheReleaseWorking upgrades a member whose settings release 0.7.0 accepts and
// the current source rejects. The check must report that first, and the data must stay unchanged.
func TestRefusalLeavesTheReleaseWorking(t *testing.T) {
	t.Parallel()
	for _, flags := range [][]string{
		{"--client-cert-auth"},
		{"--initial-root-password="},
		{"--archive="},
		{"--bcrypt-cost=99"},
	} {
		t.Run(flags[0], func(t *testing.T) {
			s := newSingle(t, "0.7.0")
			s.Start(s.member)
			s.client("put", "k", "good")
			s.Stop(s.member)
			s.member.Flags = flags
			old, now := s.member.Program, harness.Program(t, "kvorum")
			before := contents(t, s.member.Dir)

			check := []string{now, "check", "config", "--", "--data-dir=" + s.member.Dir}
			if out, err := s.Run(slices.Concat(check, flags)...); err == nil {
				t.Errorf("the check passes: %s", out.Stdout)
			}
			s.member.Program = []string{now, "serve"}
			if got := s.restart(); got != "rejected" {
				t.Fatalf("the member serves %q", got)
			}
			if !maps.Equal(before, contents(t, s.member.Dir)) {
				t.Error("the refusal has changed the data directory")
			}
			s.member.Program = old
			if got := s.restart(); got != "good" {
				t.Errorf("the release then serves %q", got)
			}
		})
	}
}

// contents returns the files below a directory, by path.
func contents(t *testing.T, dir string) map[string]string {
	root, files := os.DirFS(dir), make(map[string]string)
	must(t, fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(root, name)
		files[name] = string(data)
		return err
	}))
	return files
}
