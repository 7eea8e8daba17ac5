package provision

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/pki"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// machine is a member without Raft and a store. It has the real TLS configurations, the real
// exchange of lists, and a peer port.
type machine struct {
	t         *testing.T
	name      string
	etc, data string
	listener  net.Listener
	// voters returns the members of the cluster.
	voters func() []*machine
	// installed is the value of sequence.version at the last installation.
	installed int

	mu      sync.Mutex
	process *process // nil while the member is down
}

// process is the state of a running member.
type process struct {
	exchange         *pki.Exchange
	clientPort, port *tls.Config
	dial             func() *tls.Config
}

// newMachine returns a stopped machine with its own loopback address.
func newMachine(t *testing.T, name string, number int, voters func() []*machine) *machine {
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.%d:0", 10+number))
	must(t, err)
	m := &machine{
		t: t, name: name, etc: t.TempDir(), data: t.TempDir(), listener: listener, voters: voters,
	}
	secure := tls.NewListener(listener, &tls.Config{
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if p := m.running(); p != nil {
				return p.port.GetConfigForClient(hello)
			}
			return nil, net.ErrClosed
		},
	})
	server := &http.Server{Handler: m, ErrorLog: log.New(io.Discard, "", 0)}
	go func() { _ = server.Serve(secure) }()
	t.Cleanup(func() { _, _ = server.Close(), listener.Close() })
	return m
}

func (m *machine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == pki.Path {
		m.running().exchange.ServeHTTP(w, r)
		return
	}
	fmt.Fprint(w, "{}")
}

func (m *machine) url() string { return "https://" + m.listener.Addr().String() }

// argument returns the machine as an element of Request.Members.
func (m *machine) argument() string {
	address := m.listener.Addr().(*net.TCPAddr)
	return fmt.Sprintf("%s=%s:%d", m.name, address.IP, address.Port-peerPort)
}

func (m *machine) Peers() (others []pki.Peer, isVoter bool) {
	for _, v := range m.voters() {
		if v != m {
			others = append(others,
				pki.Peer{Name: v.name, URLs: []string{v.url()}, IsVoter: true})
		}
	}
	return others, slices.Contains(m.voters(), m)
}

func (*machine) Replicated() [][]byte { return nil }

func (*machine) Replicate(context.Context, [][]byte) error { return nil }

func (m *machine) running() *process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process
}

func (m *machine) setProcess(p *process) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.process = p
}

func (m *machine) storedLists() string { return filepath.Join(m.data, "fixtures", "lists.json") }

func (m *machine) start() {
	options := func(pair, ca string) tlsconfig.Options {
		pair = filepath.Join(m.etc, pair)
		o := tlsconfig.Options{
			CertFile: pair + ".crt", KeyFile: pair + ".key", PreferHTTP1: true,
			TrustedCAFile: filepath.Join(m.etc, ca+".crt"),
		}
		o.Shared = tlsconfig.NewSharedLists(o, filepath.Join(m.etc, revokedFile))
		must(m.t, o.Shared.Reload())
		return o
	}
	clients, peers := options("server", "ca"), options("peer", "peer-ca")
	withoutLists := peers
	withoutLists.Shared = nil
	exchangeTLS, err := withoutLists.Client()
	must(m.t, err)
	p := &process{exchange: pki.New(pki.Config{
		Lists:  map[string]*tlsconfig.SharedLists{"client": clients.Shared, "peer": peers.Shared},
		Client: bootstrap.PeerClient{TLS: exchangeTLS}, CertFile: peers.CertFile,
		FS: vfs.Default, File: m.storedLists(), Logger: slog.New(slog.DiscardHandler),
	})}
	p.clientPort, err = clients.Server()
	must(m.t, err)
	p.port, err = peers.Server()
	must(m.t, err)
	p.dial, err = peers.Client()
	must(m.t, err)
	p.exchange.Attach(m)
	m.setProcess(p)
}

var retiredLine = regexp.MustCompile(`retired='(.*)'`)

// install follows install.sh, which would take most of the test's time. It returns the reason why
// the script would refuse.
func (m *machine) install(dir string) error {
	read := func(dir, name string) []byte {
		data, _ := os.ReadFile(filepath.Join(dir, name)) // some files are optional
		return data
	}
	trusts := func(a, b string) bool {
		signer := parseCertificates(read(b, "peer-ca.crt"))[0]
		return slices.ContainsFunc(parseCertificates(read(a, "peer-ca.crt")), signer.Equal)
	}
	if m.running() != nil && !(trusts(dir, m.etc) && trusts(m.etc, dir)) {
		return fmt.Errorf("another CA than the running member")
	}
	in := Installation{Dir: dir, Installed: m.etc, StoredLists: m.storedLists()}
	if _, err := in.Check(m.t.Context()); err != nil {
		return err
	}
	lists := read(dir, revokedFile)
	if joining := read(dir, joiningFile); joining != nil && read(m.etc, "kvorum.yaml") == nil {
		lists = joining
	}
	files := map[string][]byte{revokedFile: lists}
	others := []string{"kvorum.yaml", "ca.crt", "peer-ca.crt"}
	for _, name := range slices.Concat(others, memberCredentials) {
		files[name] = read(dir, name)
	}
	files[retiredFile] = fmt.Appendf(read(m.etc, retiredFile), "%s\n",
		retiredLine.FindSubmatch(read(dir, "install.sh"))[1])
	for name, data := range files {
		if !bytes.Equal(data, read(m.etc, name)) {
			certtest.Replace(m.t, filepath.Join(m.etc, name), data)
		}
	}
	return nil
}

// reaches reports whether both members run, and m can send a request to the other.
func (m *machine) reaches(other *machine) bool {
	p := m.running()
	return p != nil && other.running() != nil &&
		bootstrap.PeerClient{TLS: p.dial}.Connect(m.t.Context(), other.url()) == nil
}

// admits reports whether the client port would accept a certificate, and whether that is at least
// from a trusted CA.
func (m *machine) admits(c *credential) (isAdmitted, isTrusted bool) {
	cfg, err := m.running().clientPort.GetConfigForClient(new(tls.ClientHelloInfo))
	must(m.t, err)
	cas, err := os.ReadFile(filepath.Join(m.etc, "ca.crt"))
	must(m.t, err)
	state := tls.ConnectionState{PeerCertificates: c.chain, VerifiedChains: c.verify(cas)}
	isTrusted = len(state.VerifiedChains) > 0
	return isTrusted && cfg.VerifyConnection(state) == nil, isTrusted
}
