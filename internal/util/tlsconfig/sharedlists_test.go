package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"os"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

func mustRead(t testing.TB, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func leafOf(t *testing.T, p certtest.Pair) *x509.Certificate {
	return parseCertificates(mustRead(t, p.Cert))[0]
}

// listOf returns a list in DER. All lists have the same number.
func listOf(t testing.TB, ca *certtest.Authority, serials ...*big.Int) [][]byte {
	return [][]byte{mustRead(t, ca.Revoke("list", false, serials...))}
}

func loadShared(t testing.TB, o Options, file string) *SharedLists {
	t.Helper()
	s := NewSharedLists(o, file)
	if err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSharedListsAreMerged(t *testing.T) {
	dir := t.TempDir()
	ca, next := certtest.NewAuthority(t, dir, "ca"), certtest.NewAuthority(t, dir, "next")
	own, x, y := ca.Issue("own", "own", "localhost"), ca.Issue("x", "x"), ca.Issue("y", "y")
	z := ca.Issue("z", "z")
	server := Options{
		CertFile: own.Cert, KeyFile: own.Key, TrustedCAFile: ca.File,
		CRLFile: ca.Revoke("own.crl", true),
	}
	file := ca.Revoke("shared.crl", true)
	server.Shared = loadShared(t, server, file)
	expect := func(when string, lists int, rejected ...certtest.Pair) {
		t.Helper()
		for _, p := range []certtest.Pair{x, y, z} {
			client := Options{CertFile: p.Cert, KeyFile: p.Key, InsecureSkipVerify: true}
			err, _ := handshake(t, server, client, "localhost")
			if (err != nil) != slices.Contains(rejected, p) {
				t.Errorf("%s: the handshake of %s returned %v", when, p.Cert, err)
			}
		}
		if held, _, _ := server.Shared.Lists(); len(held) != lists {
			t.Errorf("%s: got %d lists, want %d", when, len(held), lists)
		}
	}

	server.Shared.Adopt(append(listOf(t, next, x.Serial), []byte("not a list")))
	expect("with a list of an unknown CA", 1)
	ca.Revoke("shared.crl", true, x.Serial)
	expect("with a new file", 1, x)
	ca.Revoke("shared.crl", true)
	expect("with an outdated file", 1, x)
	server.Shared.Adopt(listOf(t, ca, KeySerial(leafOf(t, y))))
	expect("with the list of a restored CA", 2, x, y)
	certtest.Replace(t, file, []byte("damaged"))
	expect("with a damaged file", 2, x, y)
	if server.Shared.Reload() == nil {
		t.Error("the damaged file was not reported")
	}

	certtest.Replace(t, ca.File, slices.Concat(mustRead(t, ca.File), mustRead(t, next.File)))
	next.Revoke("shared.crl", true, KeySerial(leafOf(t, z)))
	expect("with a second CA", 3, x, y, z)
	certtest.Replace(t, ca.File, firstBlock(mustRead(t, ca.File)))
	expect("without the second CA", 2, x, y)
	if err := server.Shared.Reload(); !errors.Is(err, ErrNoSignedList) {
		t.Errorf("got %v, want %v", err, ErrNoSignedList)
	}
	ca.Revoke("own.crl", true, z.Serial)
	expect("with an entry in the member's own list", 3, x, y, z)
}

// TestListsOfACAThatPrunesDoNotAccumulate adopts lists that each add one entry and omit the oldest.
func TestListsOfACAThatPrunesDoNotAccumulate(t *testing.T) {
	const entriesPerList, entries = 10, 30
	ca := certtest.NewAuthority(t, t.TempDir(), "ca")
	file := ca.Revoke("shared.crl", true)
	s := loadShared(t, Options{TrustedCAFile: ca.File}, file)
	var serials []*big.Int
	var issued [][]byte
	for i := range entries {
		serials = append(serials, big.NewInt(int64(i+1)))
		list := listOf(t, ca, serials[max(0, len(serials)-entriesPerList):]...)
		issued = append(issued, list...)
		s.Adopt(list)
		if got := len(s.Entries()); got != len(serials) {
			t.Fatalf("%d of %d entries are in effect", got, len(serials))
		}
	}
	held, _, version := s.Lists()
	if len(held) > 2*entries/entriesPerList {
		t.Errorf("%d lists are held", len(held))
	}

	// A peer may hold other lists for the same entries. Exchanging them must come to an end.
	s.Adopt(issued)
	if _, _, now := s.Lists(); now != version {
		t.Error("lists without a new entry were adopted")
	}
	peer := loadShared(t, Options{TrustedCAFile: ca.File}, file)
	peer.Adopt(held)
	if got := len(peer.Entries()); got != entries {
		t.Errorf("a peer has received %d of %d entries", got, entries)
	}
}

func firstBlock(data []byte) []byte { return pem.EncodeToMemory(blocksOf(data, "")[0]) }

func TestRevocationClosesOnlyItsConnections(t *testing.T) {
	ca := certtest.NewAuthority(t, t.TempDir(), "ca")
	own := ca.Issue("own", "own", "localhost")
	o := Options{CertFile: own.Cert, KeyFile: own.Key, TrustedCAFile: ca.File}
	o.Shared = loadShared(t, o, ca.Revoke("shared.crl", true))
	config, err1 := o.Server()
	listener, err2 := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	connect := func(p certtest.Pair) (accepted, dialed net.Conn) {
		secure, err1 := Options{CertFile: p.Cert, KeyFile: p.Key, InsecureSkipVerify: true}.Client()
		raw, err2 := net.Dial("tcp", listener.Addr().String())
		incoming, err3 := o.Shared.Listener(listener).Accept()
		if err := errors.Join(err1, err2, err3); err != nil {
			t.Fatal(err)
		}
		client, server := tls.Client(raw, secure()), tls.Server(incoming, config)
		done := make(chan error)
		go func() { done <- client.Handshake() }()
		if err := errors.Join(server.Handshake(), <-done); err != nil {
			t.Fatal(err)
		}
		dialed = o.Shared.TrackDialed(client, client.ConnectionState())
		t.Cleanup(func() { _, _ = server.Close(), dialed.Close() })
		return server, dialed
	}
	isOpen := func(conn net.Conn) bool {
		_, err := io.WriteString(conn, "x")
		return !errors.Is(err, net.ErrClosed)
	}
	leaked := ca.Issue("leaked", "leaked")
	fromLeaked, _ := connect(leaked)
	fromOther, toServer := connect(ca.Issue("other", "other"))

	o.Shared.Adopt(listOf(t, ca, leaked.Serial))
	if isOpen(fromLeaked) || !isOpen(fromOther) || !isOpen(toServer) {
		t.Error("the revocation of a client did not close exactly its connection")
	}
	o.Shared.Adopt(listOf(t, ca, own.Serial))
	if isOpen(toServer) {
		t.Error("the connection to a revoked server is open")
	}
	_ = fromOther.Close()
	if n := len(o.Shared.conns); n != 0 {
		t.Errorf("%d closed connections are still tracked", n)
	}
}

// FuzzAdopt checks that a list which the CA has not signed revokes nothing.
func FuzzAdopt(f *testing.F) {
	dir := f.TempDir()
	ca, other := certtest.NewAuthority(f, dir, "ca"), certtest.NewAuthority(f, f.TempDir(), "ca")
	s := loadShared(f, Options{TrustedCAFile: ca.File}, ca.Revoke("shared.crl", true))
	client := ca.Issue("client", "client")
	chain := CertificatesIn(client.Cert)
	f.Add(listOf(f, other, client.Serial)[0])
	f.Add(listOf(f, ca)[0])
	f.Fuzz(func(t *testing.T, der []byte) {
		s.Adopt([][]byte{der})
		s.AdoptUnverified([][]byte{der})
		if len(s.Entries()) > 0 || s.Revokes(chain) {
			t.Errorf("revoked %v", s.Entries())
		}
	})
}
