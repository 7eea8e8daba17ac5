package provision

import (
	"crypto/x509"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/secret"
)

// accepts reports whether a member with the files of one step accepts those of another.
func accepts(own, remote map[string]string) bool {
	for name, ca := range map[string]string{"b/peer": "peer-ca", "b/server": "ca", "b/root": "ca"} {
		o := x509.VerifyOptions{
			Roots: x509.NewCertPool(), CurrentTime: start,
			KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
		}
		o.Roots.AppendCertsFromPEM([]byte(own["a/"+ca+".crt"]))
		if _, err := parseCertificates([]byte(remote[name+".crt"]))[0].Verify(o); err != nil {
			return false
		}
	}
	return true
}

// rotate performs a rotation from the state in first, and returns the files of each step.
func rotate(t *testing.T, first map[string]string) []map[string]string {
	t.Helper()
	steps := []map[string]string{first}
	for _, step := range []string{StepTrust, StepSwitch, StepFinish} {
		change(t, Request{RotateCA: step})
		previous, files := steps[len(steps)-1], contents(t)
		if !accepts(previous, files) || !accepts(files, previous) {
			t.Fatalf("the step %s causes an outage", step)
		}
		if written := change(t, Request{RotateCA: step}).Written; len(written) > 0 {
			t.Errorf("repeating the step %s wrote %q", step, written)
		}
		steps = append(steps, files)
	}
	last := steps[len(steps)-1]
	if accepts(last, first) {
		t.Error("the old CAs are still trusted")
	}
	for name, text := range last {
		if strings.HasPrefix(name, nextPrefix) ||
			(strings.Contains(text, "PRIVATE KEY") && text == first[name]) {
			t.Errorf("%s has outlasted the rotation", name)
		}
	}
	if last[archiveKey] != first[archiveKey] {
		t.Error("the archive key has changed")
	}
	return steps
}

func TestRotation(t *testing.T) {
	create(t)
	for _, step := range []string{StepSwitch, StepFinish, "next"} {
		rejects(t, Request{RotateCA: step})
	}
	_, err := Apply("../partner", example())
	must(t, err)
	partner, err := os.ReadFile("../partner/ca.crt")
	must(t, err)
	must(t, os.WriteFile("ca.crt", append([]byte(contents(t)["ca.crt"]), partner...), 0o600))
	revoked := certificate(t, "clients/app").SerialNumber
	change(t, Request{Remove: []string{"app"}})
	rotate(t, contents(t))
	must(t, os.Remove("ca.key"))
	rotate(t, contents(t))
	if !strings.Contains(contents(t)["a/ca.crt"], string(partner)) || !lists(t, "a", revoked) {
		t.Error("a rotation has dropped another trusted CA, or a revocation")
	}
}

func TestInterruptedRotation(t *testing.T) {
	create(t)
	for _, step := range []string{StepTrust, StepSwitch, StepFinish} {
		// A directory in the place of a file stops the run after the CAs have changed.
		must(t, os.Remove("b/ca.crt"))
		must(t, os.Mkdir("b/ca.crt", 0o700))
		_, err := Apply(".", Request{RotateCA: step, Now: start, ValidFor: time.Hour})
		if err == nil {
			t.Fatal("the run was not interrupted")
		}
		must(t, os.Remove("b/ca.crt"))
		for _, other := range []string{StepTrust, StepSwitch, StepFinish} {
			if other != step {
				rejects(t, Request{RotateCA: other})
			}
		}
		change(t, Request{RotateCA: step})
		if files := contents(t); !accepts(files, files) {
			t.Fatalf("the files are inconsistent after the step %s", step)
		}
	}
}

func TestExpiringCA(t *testing.T) {
	create(t)
	late := Request{Renew: true, Now: start.AddDate(caValidYears, 0, -1), ValidFor: 48 * time.Hour}
	result, err := Apply(".", late)
	if err != nil || !result.CAExpiresFirst {
		t.Errorf("got %+v and %v, want the expiry of a CA", result, err)
	}
	late.Renew, late.Now = false, late.Now.AddDate(1, 0, 0)
	for _, late.RotateCA = range []string{StepTrust, StepSwitch, StepFinish} {
		result, err = Apply(".", late)
		must(t, err)
	}
	if result.CAExpiresFirst || !verifies(t, "a/peer", "peer-ca", "", late.Now) {
		t.Error("the expired CAs were not replaced")
	}
}

func TestUndoRestoresEachStep(t *testing.T) {
	create(t)
	steps := rotate(t, contents(t))
	for _, want := range slices.Backward(steps[:len(steps)-1]) {
		change(t, Request{RotateCA: StepUndo})
		got := contents(t)
		for name := range want {
			isCredential := strings.HasSuffix(name, ".crt") || strings.HasSuffix(name, ".key")
			if isCredential && got[name] != want[name] {
				t.Errorf("%s differs from that of the earlier step", name)
			}
		}
		if !slices.Equal(slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want))) {
			t.Error("the files differ from those of the earlier step")
		}
	}
	rejects(t, Request{RotateCA: StepUndo})
	rotate(t, contents(t))
}

func TestDamagedFilesChangeNothing(t *testing.T) {
	create(t)
	change(t, Request{RotateCA: StepTrust})
	intact := contents(t)
	old := string(encodePEM("CERTIFICATE", certificate(t, "ca").Raw))
	for _, c := range []struct{ name, text string }{
		{"ca.crt", ""},
		{"ca.crt", strings.ReplaceAll(intact["ca.crt"], "\n", "\r")},
		{"ca.crt", strings.TrimPrefix(intact["ca.crt"], old)},
		{"peer-ca.crt", intact["peer-ca.crt"][:len(intact["peer-ca.crt"])-40]},
		{archiveKey, ""},
		{archiveKey, intact[archiveKey][:len(intact[archiveKey])-9]},
		{archiveKey, decryptOnly + intact[archiveKey]},
	} {
		must(t, os.WriteFile(c.name, []byte(c.text), 0o600))
		before := contents(t)
		_, err := Apply(".", Request{RotateCA: StepSwitch, Now: start, ValidFor: time.Hour})
		if !strings.Contains(fmt.Sprint(err), c.name) || !maps.Equal(before, contents(t)) {
			t.Fatalf("%s with %d bytes: got %v, or changed files", c.name, len(c.text), err)
		}
		must(t, os.WriteFile(c.name, []byte(intact[c.name]), 0o600))
	}
}

const decryptOnly = secret.DecryptsOnly + "\n"

func keysIn(t *testing.T, file string) []string {
	f, err := parseArchiveKeys([]byte(file))
	must(t, err)
	return f.Keys
}

func TestArchiveKeyRotation(t *testing.T) {
	create(t)
	for range 2 {
		before := keysIn(t, contents(t)[archiveKey])
		change(t, Request{RotateArchiveKey: true})
		file := contents(t)["a/"+archiveKey]
		for _, key := range before {
			if !strings.Contains(file, decryptOnly+key) {
				t.Error("an earlier key is missing, or still encrypts")
			}
		}
		if strings.Count(file, decryptOnly) != len(before) ||
			len(keysIn(t, file)) != len(before)+1 ||
			!strings.Contains(file, "encrypted-only") {
			t.Error("the file lacks a key for new backups, or its directive")
		}
		if strings.Count(file, "AGE-SECRET-KEY-PQ-") != len(before)+1 {
			t.Error("a key is not post-quantum")
		}
	}
}

func TestRebuild(t *testing.T) {
	create(t)
	revoked := certificate(t, "clients/app").SerialNumber
	missed := contents(t)
	change(t, Request{
		Members: []string{"d=10.0.0.4"}, SANs: []string{"lb"}, Remove: []string{"app"},
		RotateArchiveKey: true,
	})
	lost, saved := contents(t), t.TempDir()
	for _, name := range []string{"a", "b", "null", "d"} {
		must(t, os.CopyFS(filepath.Join(saved, "host-"+name), os.DirFS(name)))
	}
	for _, name := range []string{archiveKey, revokedFile} {
		must(t, os.WriteFile(filepath.Join(saved, "host-a", name), []byte(missed[name]), 0o600))
	}
	rejects(t, Request{RebuildFrom: saved})

	t.Chdir(t.TempDir())
	rejects(t, Request{RebuildFrom: filepath.Join(saved, "host-a")})
	if change(t, Request{RebuildFrom: saved}).IsNew {
		t.Error("the directory counts as a new cluster")
	}
	rejects(t, Request{Renew: true})
	change(t, Request{RebuildFrom: saved, Clients: []string{"app"}})
	change(t, Request{Remove: []string{"app"}})
	withdrawn, err := ReadWithdrawn(".")
	if err != nil || !slices.Equal(withdrawn.Unrevoked, []string{"app"}) ||
		!slices.Contains(withdrawn.CAs, fingerprint(certificate(t, "ca"))) {
		t.Errorf("got %+v and %v, want the lost certificates of app", withdrawn, err)
	}
	rotate(t, lost)
	files := contents(t)
	for _, name := range slices.Sorted(maps.Keys(lost)) {
		if strings.HasSuffix(name, "kvorum.yaml") && files[name] != lost[name] {
			t.Errorf("%s has changed", name)
		}
	}
	if !lists(t, "a", revoked) || !verifies(t, "null/server", "ca", "lb", start) {
		t.Error("a revocation or a host name is lost")
	}
	change(t, Request{Members: []string{"e=10.0.0.5"}})
	checkConfig(t, "e", map[string]string{
		"archive": "/mnt/it's #1/kv", "memory-budget": "1GiB",
		"join": "https://10.0.0.1:2380,https://kv.example.com:2380,https://10.0.0.4:2380," +
			"https://[fd00::3]:3001",
	})
}

func TestRebuildAddsAMemberThatWasDown(t *testing.T) {
	create(t)
	revoked := certificate(t, "clients/app").SerialNumber
	saved := t.TempDir()
	for _, name := range []string{"a", "null"} {
		must(t, os.CopyFS(filepath.Join(saved, name), os.DirFS(name)))
	}
	change(t, Request{Remove: []string{"app"}, RotateArchiveKey: true}) // installed only on b
	lost, err := filepath.Abs(".")
	must(t, err)

	t.Chdir(t.TempDir())
	warnings := strings.Join(change(t, Request{RebuildFrom: saved}).Warnings, "\n")
	if !strings.Contains(warnings, "no copy of the members at kv.example.com:2380") {
		t.Errorf("got the warnings %q", warnings)
	}
	must(t, os.CopyFS(filepath.Join(saved, "b"), os.DirFS(filepath.Join(lost, "b"))))
	change(t, Request{RebuildFrom: saved})
	if contents(t)["b/install.sh"] == "" || !lists(t, "a", revoked) ||
		len(keysIn(t, contents(t)["a/"+archiveKey])) != 2 {
		t.Error("the member, its revocation or its archive key is missing")
	}
	change(t, Request{Remove: []string{"b"}})
	if len(change(t, Request{RebuildFrom: saved}).Members) != 2 {
		t.Error("a removed member is back")
	}
}
