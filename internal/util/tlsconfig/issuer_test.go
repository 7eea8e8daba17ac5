package tlsconfig

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"math/big"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

// holder is a certificate with its key and its issuer, which is nil for a root.
type holder struct {
	*x509.Certificate
	t      *testing.T
	key    ed25519.PrivateKey
	issuer *holder
}

const caUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign

// issue returns a certificate of a CA, unless usage is 0.
func issue(t *testing.T, issuer *holder, name string, serial int64, usage x509.KeyUsage) *holder {
	public, key, _ := ed25519.GenerateKey(rand.Reader)
	h := &holder{t: t, key: key, issuer: issuer, Certificate: &x509.Certificate{
		SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name},
		NotAfter: time.Now().Add(time.Hour), KeyUsage: usage, IsCA: usage != 0,
		BasicConstraintsValid: true,
	}}
	if issuer == nil {
		issuer = h
	}
	der, err := x509.CreateCertificate(rand.Reader, h.Certificate, issuer.Certificate, public,
		issuer.key)
	if err == nil {
		h.Certificate, err = x509.ParseCertificate(der)
	}
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func (h *holder) pem() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: h.Raw})
}

// remote returns the result of a handshake in which h presents all but the root.
func (h *holder) remote() (r Remote) {
	for ; h != nil; h = h.issuer {
		r.Verified = append(r.Verified, h.Certificate)
	}
	r.Presented = r.Verified[:len(r.Verified)-1]
	return r
}

type entry = x509.RevocationListEntry

func revoked(serial *big.Int, second int64) entry {
	return entry{SerialNumber: serial, RevocationTime: time.Unix(second, 0)}
}

func withdrawn(serial *big.Int, second int64) entry {
	e := revoked(serial, second)
	e.ReasonCode = RemoveFromCRL
	return e
}

// list returns a list in PEM, even if the key usage of h forbids that.
func (h *holder) list(entries ...entry) []byte {
	ca := *h.Certificate
	ca.KeyUsage, ca.SubjectKeyId = caUsage, KeySerial(h.Certificate).Bytes()
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(1), RevokedCertificateEntries: entries,
	}, &ca, h.key)
	if err != nil {
		h.t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})
}

// sharedFrom loads a file with lists, and returns the error of Reload.
func sharedFrom(t *testing.T, trusted []*holder, file ...[]byte) (*SharedLists, error) {
	var bundle []byte
	for _, ca := range trusted {
		bundle = append(bundle, ca.pem()...)
	}
	dir := t.TempDir()
	certtest.Replace(t, filepath.Join(dir, "ca"), bundle)
	certtest.Replace(t, filepath.Join(dir, "lists"), slices.Concat(file...))
	s := NewSharedLists(Options{TrustedCAFile: filepath.Join(dir, "ca")}, filepath.Join(dir, "lists"))
	return s, s.Reload()
}

// peerOf returns the lists of a member that has received those of s.
func peerOf(t *testing.T, s *SharedLists, trusted []*holder) *SharedLists {
	peer, _ := sharedFrom(t, trusted, trusted[0].list())
	verified, unverified, _ := s.Lists()
	peer.AdoptUnverified(slices.Concat(verified, unverified))
	return peer
}

func TestEntryHitsOnlyItsTarget(t *testing.T) {
	// Every CA counts from 1, and the root has that number itself.
	root := issue(t, nil, "root", 1, caUsage)
	left, right := issue(t, root, "left", 1, caUsage), issue(t, root, "right", 2, caUsage)
	alice, bob := issue(t, left, "a", 1, 0), issue(t, left, "b", 2, 0)
	carol := issue(t, right, "c", 1, 0)
	one, key := big.NewInt(1), KeySerial(alice.Certificate)
	leftName, _ := asn1.Marshal([]asn1.RawValue{
		{Class: asn1.ClassContextSpecific, Tag: 4, IsCompound: true, Bytes: left.RawSubject},
	})
	indirect := revoked(one, 5)
	indirect.ExtraExtensions = []pkix.Extension{
		{Id: asn1.ObjectIdentifier{2, 5, 29, 29}, Critical: true, Value: leftName},
	}
	type lists = [][]byte
	for _, c := range []struct {
		name string
		file lists
		want string
	}{
		{"client", lists{left.list(revoked(one, 5))}, "a"},
		{"issuing CA", lists{root.list(revoked(one, 5))}, "ab"},
		{"key", lists{root.list(revoked(key, 5))}, "a"},
		{"indirect list", lists{root.list(indirect)}, "a"},
		{"withdrawal", lists{left.list(withdrawn(one, 5)), left.list(revoked(one, 5))}, ""},
		{"earlier withdrawal", lists{left.list(revoked(one, 6)), left.list(withdrawn(one, 5))}, "a"},
		{"later withdrawal", lists{root.list(revoked(key, 5)), root.list(withdrawn(key, 6))}, ""},
		{"by another CA", lists{root.list(revoked(key, 5)), left.list(withdrawn(key, 6))}, "a"},
		{"by its target", lists{root.list(revoked(one, 5)), left.list(withdrawn(one, 6))}, "ab"},
		{"by the client", lists{left.list(revoked(one, 5)), alice.list(withdrawn(one, 6))}, "a"},
	} {
		for _, trusted := range [][]*holder{{root}, {root, left, right}} {
			file := slices.Concat(slices.Concat(c.file...), root.list())
			shared, err1 := sharedFrom(t, trusted, file)
			own, err2 := parseListFile(file)
			if err := errors.Join(err1, err2); err != nil || len(shared.Flaws()) > 0 {
				t.Fatal(c.name, err, shared.Flaws())
			}
			peer := peerOf(t, shared, trusted)
			for _, client := range []*holder{alice, bob, carol} {
				r := client.remote()
				got := []bool{
					shared.Revokes(r.Presented), peer.Revokes(r.Presented),
					own.check(r, nil) != nil,
				}
				if slices.Contains(got, !strings.Contains(c.want, client.Subject.CommonName)) {
					t.Errorf("%s, %d CAs: %s is rejected (shared, at a peer, own): %v",
						c.name, len(trusted), client.Subject, got)
				}
			}
		}
	}
}

func TestOnlyTheSignerCounts(t *testing.T) {
	root := issue(t, nil, "root", 9, caUsage)
	ca, namesake := issue(t, root, "ca", 1, caUsage), issue(t, root, "ca", 2, caUsage)
	x, y := issue(t, ca, "x", 1, 0), issue(t, ca, "y", 2, 0)
	for _, trusted := range [][]*holder{{root}, {root, ca, namesake}} {
		s, _ := sharedFrom(t, trusted, root.list(), ca.list(revoked(x.SerialNumber, 5)),
			namesake.list(withdrawn(x.SerialNumber, 6), revoked(y.SerialNumber, 6)))
		if !s.Revokes(x.remote().Presented) || s.Revokes(y.remote().Presented) {
			t.Errorf("with %d CAs, another CA of the same name has had an effect", len(trusted))
		}
	}
}

func TestForgeryCannotDisplaceTheListOfAKnownIntermediate(t *testing.T) {
	root := issue(t, nil, "root", 9, caUsage)
	ca := issue(t, root, "ca", 1, caUsage)
	x, forger := issue(t, ca, "x", 1, 0), *ca
	forger.key = x.key
	genuine := ca.list(revoked(x.SerialNumber, 5))
	forged := forger.list(revoked(x.SerialNumber, 5), revoked(big.NewInt(2), 5))
	for i, order := range [][][]byte{{genuine, forged}, {forged, genuine}} {
		s, _ := sharedFrom(t, []*holder{root}, root.list(), ca.pem())
		for _, list := range order {
			s.AdoptUnverified([][]byte{blocksOf(list, "")[0].Bytes})
		}
		if !s.Revokes(x.remote().Presented) {
			t.Errorf("order %d: the revocation was lost", i)
		}
		// A periodic reissue replaces the earlier list, and nothing else.
		s.AdoptUnverified([][]byte{blocksOf(ca.list(revoked(x.SerialNumber, 6)), "")[0].Bytes})
		if _, unverified, _ := s.Lists(); len(unverified) != 2 {
			t.Errorf("order %d: %d lists are held, want 2", i, len(unverified))
		}
	}
}

func TestFileWithOnlyTheListOfAnIntermediate(t *testing.T) {
	root := issue(t, nil, "root", 9, caUsage)
	ca := issue(t, root, "ca", 1, caUsage)
	if _, err := sharedFrom(t, []*holder{root}, ca.list()); !errors.Is(err, ErrNoSignedList) {
		t.Errorf("got %v, want %v", err, ErrNoSignedList)
	}
	if _, err := sharedFrom(t, []*holder{root}, ca.list(), ca.pem()); err != nil {
		t.Error("with the certificate:", err)
	}
}

func TestOwnFileOfAnUnknownIssuerMatchesAsInEtcd(t *testing.T) {
	root, other := issue(t, nil, "root", 9, caUsage), issue(t, nil, "other", 9, caUsage)
	client := issue(t, root, "client", 1, 0)
	f, err := parseListFile(other.list(revoked(client.SerialNumber, 5)))
	if err != nil || f.check(client.remote(), nil) == nil {
		t.Error("the listed client is admitted", err)
	}
	if err := f.check(client.remote(), []*x509.Certificate{other.Certificate}); err != nil {
		t.Error("with the list of another trusted CA:", err)
	}
}

func TestInvalidListIsReportedAndNotPassedOn(t *testing.T) {
	for want, usage := range map[string]x509.KeyUsage{
		"lacks cRLSign": x509.KeyUsageCertSign, "critical extension 1.2.3": caUsage,
		"has signed it is": caUsage,
	} {
		ca := issue(t, nil, "ca", 9, usage)
		client, signer := issue(t, ca, "client", 1, 0), *ca
		e := revoked(client.SerialNumber, 5)
		isMisnamed := want == "has signed it is"
		if isMisnamed {
			signer.Certificate = issue(t, nil, "other", 9, usage).Certificate
		} else if usage == caUsage {
			e.ExtraExtensions = []pkix.Extension{
				{Id: asn1.ObjectIdentifier{1, 2, 3}, Critical: true},
			}
		}
		s, _ := sharedFrom(t, []*holder{ca}, signer.list(e))
		if got := strings.Join(s.Flaws(), "; "); !strings.Contains(got, want) {
			t.Errorf("got the flaws %q, want %q", got, want)
		}
		chain := client.remote().Presented
		if s.Revokes(chain) == isMisnamed || peerOf(t, s, []*holder{ca}).Revokes(chain) {
			t.Errorf("%s: the list has the wrong effect", want)
		}
	}
}

// TestDamageIsNeverSkipped deletes each character of a file with two lists.
func TestDamageIsNeverSkipped(t *testing.T) {
	ca := issue(t, nil, "ca", 9, caUsage)
	first, second := ca.list(revoked(big.NewInt(1), 5)), ca.list(revoked(big.NewInt(2), 5))
	file := slices.Concat(first, second)
	damaged := [][]byte{
		bytes.ReplaceAll(file, []byte("\n"), []byte("\r")),
		slices.Concat(first, []byte("\ufeff"), second),
		slices.Concat(first, []byte("  "), second),
		slices.Concat(blocksOf(first, "")[0].Bytes, blocksOf(second, "")[0].Bytes[:99]),
	}
	for i := range file {
		damaged = append(damaged, slices.Concat(file[:i], file[i+1:]))
	}
	for _, text := range damaged {
		if entries, err := ParseEntries(text); err == nil && len(entries) != 2 {
			t.Errorf("a list was skipped in:\n%s", text)
		}
	}
	if _, err := sharedFrom(t, []*holder{ca}, first[1:], second); err == nil {
		t.Error("Reload has not reported a damaged list")
	}
	for _, text := range [][]byte{
		slices.Concat([]byte("Issuer: ca\n# -----BEGIN X509 CRL-----\n"), first, ca.pem(), second),
		bytes.ReplaceAll(file, []byte("\n"), []byte("\r\n")),
		slices.Concat(blocksOf(first, "")[0].Bytes, blocksOf(second, "")[0].Bytes),
	} {
		if entries, err := ParseEntries(text); err != nil || len(entries) != 2 {
			t.Errorf("got %v and %v for:\n%s", entries, err, text)
		}
	}
}

func TestUnverifiedListsAreLimited(t *testing.T) {
	root := issue(t, nil, "root", 9, caUsage)
	s, _ := sharedFrom(t, []*holder{root}, root.list())
	for _, name := range []string{"first", "second"} {
		e := revoked(big.NewInt(1), 5)
		e.ExtraExtensions = []pkix.Extension{
			{Id: asn1.ObjectIdentifier{1, 2, 3}, Value: make([]byte, maxUnverifiedBytes/2)},
		}
		s.AdoptUnverified([][]byte{blocksOf(issue(t, root, name, 1, caUsage).list(e), "")[0].Bytes})
	}
	if _, unverified, _ := s.Lists(); len(unverified) != 1 {
		t.Errorf("%d lists are held, want 1", len(unverified))
	}
}

// FuzzListFile checks that no text before a list hides it silently.
func FuzzListFile(f *testing.F) {
	list := mustRead(f, certtest.NewAuthority(f, f.TempDir(), "ca").Revoke("l", true, big.NewInt(7)))
	f.Add(list[:80])
	f.Fuzz(func(t *testing.T, before []byte) {
		entries, err := ParseEntries(slices.Concat(before, []byte("\n"), list))
		if _, found := entries["7"]; err == nil && !found {
			t.Error("the list was skipped")
		}
	})
}
