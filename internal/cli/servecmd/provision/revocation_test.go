package provision

import (
	"crypto/x509"
	"errors"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// change runs a request on the working directory, at the start of the example.
func change(t *testing.T, r Request) Result {
	t.Helper()
	r.Now, r.ValidFor = start, time.Hour
	result, err := Apply(".", r)
	must(t, err)
	return result
}

func rejects(t *testing.T, r Request) {
	t.Helper()
	before := contents(t)
	r.Now, r.ValidFor = start, time.Hour
	if _, err := Apply(".", r); !errors.As(err, new(*usage.Error)) {
		t.Errorf("%+v: got %v, want a usage error", r, err)
	}
	if !maps.Equal(before, contents(t)) {
		t.Errorf("%+v has changed the files", r)
	}
}

func certificate(t *testing.T, name string) *x509.Certificate {
	t.Helper()
	all, err := readCertificates(name + ".crt")
	must(t, err)
	return all[0]
}

// lists reports whether a member's lists have an entry for both kinds of port.
func lists(t *testing.T, member string, entry *big.Int) bool {
	t.Helper()
	for _, name := range authorityNames {
		o := tlsconfig.Options{TrustedCAFile: member + "/" + name + ".crt"}
		shared := tlsconfig.NewSharedLists(o, member+"/"+revokedFile)
		must(t, shared.Reload())
		if !slices.Contains(shared.Entries(), entry.Text(16)) {
			return false
		}
	}
	return true
}

func TestRemovalRevokesEveryCertificate(t *testing.T) {
	create(t)
	removed := []string{"clients/app", "clients/root", "b/server", "b/peer", "b/root"}
	var issued []*x509.Certificate
	for range 3 {
		for _, name := range removed {
			issued = append(issued, certificate(t, name))
		}
		must(t, os.Remove("clients/app.key")) // the manual's way to replace a key
		change(t, Request{Renew: true})
	}
	change(t, Request{Remove: []string{"app", "root", "b"}})
	change(t, Request{Members: []string{"later=10.0.0.9"}, Clients: []string{"app"}})
	for _, member := range []string{"a", "later"} {
		for _, c := range issued {
			if !lists(t, member, c.SerialNumber) || !lists(t, member, tlsconfig.KeySerial(c)) {
				t.Errorf("%s admits a certificate of %s", member, c.Subject)
			}
		}
	}
	for _, name := range []string{"clients/app", "clients/root", "a/root", "a/peer"} {
		c := certificate(t, name)
		if lists(t, "a", c.SerialNumber) || lists(t, "a", tlsconfig.KeySerial(c)) {
			t.Errorf("the current %s is revoked", name)
		}
	}
}

func TestInterruptedRemovalReplacesTheKey(t *testing.T) {
	create(t)
	before := contents(t)
	change(t, Request{Remove: []string{"app"}})
	for _, name := range []string{inventoryFile, "clients/app.crt", "clients/app.key"} {
		must(t, os.WriteFile(name, []byte(before[name]), 0o600))
	}
	change(t, Request{Renew: true})
	if lists(t, "a", tlsconfig.KeySerial(certificate(t, "clients/app"))) {
		t.Error("a revoked key has got a new certificate")
	}
}

func TestMovedMemberDoesNotCutOffItsFormerMachine(t *testing.T) {
	create(t)
	former := certificate(t, "a/peer").SerialNumber
	change(t, Request{Remove: []string{"a"}, Members: []string{"a=10.0.0.9"}})
	if lists(t, "a", former) || !lists(t, "b", former) {
		t.Error("only the other members must have the revocation")
	}
	former = certificate(t, "a/peer").SerialNumber
	change(t, Request{Remove: []string{"a"}, Members: []string{"a=10.0.0.9"}})
	if !lists(t, "a", former) {
		t.Error("a member that keeps its address lacks the revocation")
	}
	former = certificate(t, "a/peer").SerialNumber
	change(t, Request{Remove: []string{"a", "b", "null"}, Members: []string{"a=10.0.1.1"}})
	if !lists(t, "a", former) {
		t.Error("a cluster on new machines lacks the revocation")
	}
}

func TestSuccessorsDoNotRevokeEachOthersFormerMachines(t *testing.T) {
	create(t)
	client := certificate(t, "clients/app").SerialNumber
	change(t, Request{Remove: []string{"a", "app"}, Members: []string{"a=10.0.0.8"}})
	change(t, Request{Remove: []string{"b"}, Members: []string{"b=10.0.0.9"}})
	for _, name := range []string{"a", "b"} {
		entries, err := tlsconfig.ParseEntries([]byte(contents(t)[name+"/"+joiningFile]))
		if _, found := entries[client.Text(16)]; err != nil || !found || len(entries) != 2 {
			t.Errorf("%s joins with %v (%v), want only the client's entries", name, entries, err)
		}
	}
}

func TestUnrevoke(t *testing.T) {
	create(t)
	leaked := certificate(t, "clients/app").SerialNumber
	change(t, Request{Remove: []string{"app"}, Clients: []string{"app"}})
	client, member := certificate(t, "clients/app"), certificate(t, "b/peer")
	must(t, os.WriteFile("../b.crt", []byte(contents(t)["b/peer.crt"]), 0o600))
	expect := func(r Request, clientIsRevoked, memberIsRevoked bool) {
		t.Helper()
		if got := change(t, r).Unrevoked; len(got) != len(r.Unrevoke) {
			t.Errorf("%+v withdrew %q", r, got)
		}
		if again := change(t, r); len(again.Written)+len(again.Unrevoked) > 0 {
			t.Errorf("repeating %+v wrote %q and withdrew %q", r, again.Written, again.Unrevoked)
		}
		if lists(t, "a", tlsconfig.KeySerial(client)) != clientIsRevoked ||
			lists(t, "a", member.SerialNumber) != memberIsRevoked || !lists(t, "a", leaked) {
			t.Errorf("wrong entries after %+v", r)
		}
	}
	for range 2 { // all within one second
		expect(Request{Remove: []string{"app", "b"}}, true, true)
		expect(Request{Unrevoke: []string{"app"}}, false, true)
		expect(Request{Unrevoke: []string{"../b.crt"}}, false, false)
		expect(Request{Unrevoke: []string{"b"}}, false, false)
	}
	checkConfig(t, "b", map[string]string{"advertise-client-urls": "https://kv.example.com:2379"})

	_, err := Apply("../other", example())
	must(t, err)
	for _, target := range []string{"typo", "../other/clients/app.crt"} {
		rejects(t, Request{Unrevoke: []string{target}})
	}
	rejects(t, Request{Unrevoke: []string{"app"}, Remove: []string{"app"}})
}

func TestDirectoryWithoutLedger(t *testing.T) {
	create(t)
	unrecorded := certificate(t, "clients/app")
	change(t, Request{Renew: true})
	for name, text := range contents(t) { // as release 0.5.0 leaves them
		text = strings.Replace(text, `"`+ledgerFile+`"`, `"ca.crt"`, 1)
		text = strings.Replace(text, "\n"+listSetting+":", "\n# ", 1)
		must(t, os.WriteFile(name, []byte(text), 0o600))
		if name == ledgerFile || filepath.Base(name) == revokedFile {
			must(t, os.Remove(name))
		}
	}
	if !change(t, Request{Remove: []string{"app"}}).PredatesRevocation {
		t.Error("the members' update is not announced")
	}
	if !lists(t, "a", tlsconfig.KeySerial(unrecorded)) {
		t.Error("the certificate from before the renewal is still valid")
	}
	checkConfig(t, "a", map[string]string{listSetting: "/etc/kvorum/revoked.crl"})
}

func TestWarnings(t *testing.T) {
	t.Chdir(t.TempDir())
	expect := func(dir, want string) {
		t.Helper()
		result, err := Apply(dir, example())
		must(t, err)
		got := strings.Join(result.Warnings, "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s has the warnings %q, want %q", dir, got, want)
		}
	}
	expect("prod", "")
	expect("prdo", "prod: if you meant")
	expect("prdo", "")
	if runtime.GOOS != "windows" {
		must(t, os.Chmod("prod/ca.key", 0o644))
		expect("prod", "read ca.key")
	}
}
