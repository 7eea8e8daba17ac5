package pki

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// machine is an Exchange with its own list file, data directory and peer port.
type machine struct {
	t        *testing.T
	ca       *certtest.Authority
	name     string
	dataDir  string
	url      string
	lists    *tlsconfig.SharedLists
	exchange atomic.Pointer[Exchange]
	// isCutOff makes the peer port fail, and counts the requests in rejected.
	isCutOff atomic.Bool
	rejected atomic.Int32
}

func newMachine(t *testing.T, ca *certtest.Authority, name string) *machine {
	m := &machine{t: t, ca: ca, name: name, dataDir: t.TempDir()}
	m.install()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if x := m.exchange.Load(); x != nil && !m.isCutOff.Load() {
			x.ServeHTTP(w, r)
			return
		}
		m.rejected.Add(1)
		http.Error(w, "unreachable", http.StatusServiceUnavailable)
	}))
	m.url = server.URL
	t.Cleanup(server.Close)
	t.Cleanup(m.stop)
	return m
}

func (m *machine) install(serials ...*big.Int) string {
	return m.ca.Revoke(m.name+".crl", true, serials...)
}

// start starts the machine with an empty list file. Without peers, it waits for its cluster.
func (m *machine) start(peers ...string) {
	m.lists = tlsconfig.NewSharedLists(tlsconfig.Options{TrustedCAFile: m.ca.File}, m.install())
	if err := m.lists.Reload(); err != nil {
		m.t.Fatal(err)
	}
	x := Start(Config{
		Lists: map[string]*tlsconfig.SharedLists{"client": m.lists}, FS: vfs.Default,
		File: m.file(), Logger: slog.New(slog.DiscardHandler),
	})
	if len(peers) > 0 {
		x.Attach(&fakeMember{peers: []Peer{{URLs: peers}}})
	}
	m.exchange.Store(x)
}

// fakeMember is a voter, and always the leader.
type fakeMember struct {
	peers      []Peer
	replicated atomic.Pointer[[][]byte]
}

func (m *fakeMember) Peers() ([]Peer, bool) { return m.peers, true }

func (m *fakeMember) Replicated() [][]byte { return *cmp.Or(m.replicated.Load(), new([][]byte)) }

func (m *fakeMember) Replicate(_ context.Context, lists [][]byte) error {
	m.replicated.Store(&lists)
	return nil
}

func (m *machine) file() string { return filepath.Join(m.dataDir, "fixtures", "lists.json") }

func (m *machine) stop() {
	if x := m.exchange.Swap(nil); x != nil {
		x.Close()
	}
}

func (m *machine) has(entries string) bool {
	summary, _ := m.lists.Summary()
	return strings.HasPrefix(summary, entries+" ")
}

func await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); {
		if time.Now().After(deadline) {
			t.Fatal("timed out until", what)
		}
		wait.For(t.Context(), 10*time.Millisecond)
	}
}

func TestRevocationReachesEveryMachine(t *testing.T) {
	ca := certtest.NewAuthority(t, t.TempDir(), "ca")
	a, b, c := newMachine(t, ca, "a"), newMachine(t, ca, "b"), newMachine(t, ca, "c")
	c.isCutOff.Store(true)
	a.start(b.url) // a and c are connected only through b
	b.start(a.url, c.url)
	c.start("unix://b")
	a.install(big.NewInt(1))
	await(t, "b has the list", func() bool { return b.has("1") })
	failed := c.rejected.Load()
	await(t, "b has tried c", func() bool { return c.rejected.Load() > failed })
	c.isCutOff.Store(false)
	await(t, "c has the list", func() bool { return c.has("1") })

	b.stop()
	a.install(big.NewInt(1), big.NewInt(2))
	await(t, "a has read its file", func() bool { return a.has("2") })
	b.start()
	if !b.has("2") {
		t.Error("a machine has started without a revocation that it missed")
	}
	a.stop()
	b.stop()
	c.stop()
	c.start()
	if !c.has("1") && !c.has("2") {
		t.Error("a machine without peers has lost its revocations in a restart")
	}
}

func TestStoredFile(t *testing.T) {
	m := newMachine(t, certtest.NewAuthority(t, t.TempDir(), "ca"), "a")
	m.start()
	m.stop()
	if entries, err := os.ReadDir(m.dataDir); err != nil || len(entries) > 0 {
		t.Errorf("a machine that waits for its cluster wrote %v (%v)", entries, err)
	}
	m.start("unix://b")
	m.stop()
	certtest.Replace(t, m.file(), []byte("{corrupt"))
	m.start("unix://b")
	m.install(big.NewInt(1))
	m.stop()
	m.start()
	if !m.has("1") {
		t.Error("the corrupt file was not replaced")
	}
}

func TestReplicatedStateCarriesTheLists(t *testing.T) {
	ca := certtest.NewAuthority(t, t.TempDir(), "ca")
	a, restored, state := newMachine(t, ca, "a"), newMachine(t, ca, "restored"), new(fakeMember)
	a.start()
	a.exchange.Load().Attach(state)
	if lists := a.exchange.Load().ForBackup(); lists != nil {
		t.Error("a backup has lists although nothing is revoked")
	}
	a.install(big.NewInt(1))
	await(t, "the list is replicated", func() bool { return len(state.Replicated()) > 0 })
	a.stop()

	restored.start()
	restored.install(big.NewInt(2))
	restored.exchange.Load().Attach(state)
	if !slices.Contains(restored.lists.Entries(), "1") {
		t.Error("a member would serve clients without the replicated revocation")
	}
	await(t, "both lists are replicated", func() bool { return len(state.Replicated()) == 2 })
}

func TestMessageLimit(t *testing.T) {
	m := newMachine(t, certtest.NewAuthority(t, t.TempDir(), "ca"), "a")
	m.start()
	for padding, want := range map[int]int{
		maxMessageBytes - len("{}"): http.StatusOK, maxMessageBytes: http.StatusBadRequest,
	} {
		body := append(bytes.Repeat([]byte(" "), padding), "{}"...)
		w := httptest.NewRecorder()
		m.exchange.Load().ServeHTTP(w, httptest.NewRequest("POST", Path, bytes.NewReader(body)))
		if w.Code != want {
			t.Errorf("a request of %d bytes got the status %d, want %d", len(body), w.Code, want)
		}
	}
}

// A revoked voter that the quorum needs still reaches the peer port. An unverified list of its
// choice could displace the real list of an intermediate CA.
func TestRevokedCallerAddsNoUnverifiedList(t *testing.T) {
	ca := certtest.NewAuthority(t, t.TempDir(), "ca")
	chainOf := func(name string) []*x509.Certificate {
		return tlsconfig.CertificatesIn(ca.Issue(name, name).Cert)
	}
	revoked, valid := chainOf("revoked"), chainOf("valid")
	lists := tlsconfig.NewSharedLists(tlsconfig.Options{TrustedCAFile: ca.File},
		ca.Revoke("peers.crl", true, revoked[0].SerialNumber))
	list, err := os.ReadFile(ca.NewIntermediate("issuing").Revoke("i.crl", false, big.NewInt(7)))
	if err := errors.Join(err, lists.Reload()); err != nil {
		t.Fatal(err)
	}
	x := Start(Config{
		Lists: map[string]*tlsconfig.SharedLists{"peer": lists}, FS: vfs.NewMem(),
		File: "lists.json", Logger: slog.New(slog.DiscardHandler),
	})
	defer x.Close()
	for want, chain := range [][]*x509.Certificate{revoked, valid} {
		body, _ := json.Marshal(message{unverifiedKey: {list}})
		r := httptest.NewRequest("POST", Path, bytes.NewReader(body))
		r.TLS = &tls.ConnectionState{PeerCertificates: chain}
		x.ServeHTTP(httptest.NewRecorder(), r)
		if _, unverified, _ := lists.Lists(); len(unverified) != want {
			t.Errorf("%d unverified lists after a request of %s", len(unverified), chain[0].Subject)
		}
	}
}
