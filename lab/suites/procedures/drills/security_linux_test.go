package drills

import (
	"context"
	"fmt"
	"math/big"
	"net/http"
	"os"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/lab/harness"
)

var machineHosts = func() (all []string) {
	for i := range 16 {
		all = append(all, fmt.Sprint("127.0.0.", i+1))
	}
	return all
}()

// enableTLS follows tls.md#enable-tls-on-a-running-cluster, and then enables authentication.
func enableTLS(d *drill) {
	d.install()
	d.startClients()
	d.CA = certtest.NewAuthority(d.T, d.Dir, "ca")
	peerCA := certtest.NewAuthority(d.T, d.Dir, "peer-ca")
	server := d.CA.Issue("server", "server", machineHosts...)
	peer := peerCA.Issue("peer", "peer", machineHosts...)
	d.restartEach(func(m *harness.Member) {
		m.Flags = append(m.Flags, "--cert-file="+server.Cert, "--key-file="+server.Key,
			"--trusted-ca-file="+d.CA.File, "--client-cert-auth", "--peer-cert-file="+peer.Cert,
			"--peer-key-file="+peer.Key, "--peer-trusted-ca-file="+peerCA.File,
			"--peer-client-cert-auth", "--bcrypt-cost=4")
	})
	d.issueClientCertificates()
	d.TLS = nil // the clients keep their http:// endpoints for now
	for _, m := range d.Members {
		d.restart(m, func(m *harness.Member) {
			client, peer := "https://"+m.Client, "https://"+m.Peer
			m.Flags = append(m.Flags, "--listen-peer-urls="+peer, "--advertise-client-urls="+client,
				"--initial-advertise-peer-urls="+peer,
				"--listen-client-urls="+client+",http://"+m.Client)
		})
		d.await("the member list has the new URL", func(context.Context) error {
			if list := d.admin("member", "list"); !strings.Contains(list, "https://"+m.Peer) {
				return fmt.Errorf("it is\n%s", list)
			}
			return nil
		})
	}
	d.awaitHealthy()
	d.stopClients()
	d.features, d.TLS = d.features|secured, d.clientTLS("root")
	for _, s := range d.stores {
		s.admin, s.client = "root", d.connect("root", d.endpoints(s)...)
		d.checkContents(s)
	}
	d.startClients()
	d.restartEach(func(m *harness.Member) { m.Flags = m.Flags[:len(m.Flags)-1] })
	d.awaitHealthy()
	d.stopClients() // as in etcd, a write that overlaps a change of users must be retried
	d.enableAuthentication()
}

// enableAuthentication follows authentication.md#enable-authentication for every store.
func (d *drill) enableAuthentication() {
	for _, s := range d.stores {
		d.run(d.at(s, "user", "add", "root:"+rootPassword)...)
		d.run(d.at(s, "user", "grant-role", "root", "root")...)
		d.run(d.at(s, "auth", "enable")...)
	}
	d.recordContents()
}

// revokeCertificates follows reference/tls.md#revocation-with-your-own-ca for a client and a
// former member.
func revokeCertificates(d *drill) {
	peerCA := certtest.LoadAuthority(d.T, d.Dir, d.prod("peer-ca"))
	for _, m := range d.Members {
		m.Flags = append(m.Flags, "--client-crl-file="+d.CA.Revoke("revoked.crl", false),
			"--peer-crl-file="+peerCA.Revoke("peers.crl", false))
	}
	d.install()
	d.startClients()
	peerCA.Issue("member", "member", machineHosts...)
	stolen := peerCA.Issue("stolen-peer", "member", machineHosts...)
	var serials []*big.Int
	for _, s := range d.stores {
		serials = append(serials, d.CA.Issue("stolen-"+s.name, s.admin).Serial)
		_, err := d.readOwner("stolen-"+s.name, d.endpoints(s)[0])
		d.must(err)
	}
	d.must(d.connectAsPeer("stolen-peer", d.Members[0]))
	d.CA.Revoke("revoked.crl", false, serials...)
	peerCA.Revoke("peers.crl", false, stolen.Serial)
	for _, s := range d.stores {
		d.checkRejected("stolen-"+s.name, s)
	}
	for _, m := range d.Members {
		if d.must(d.connectAsPeer("member", m)); d.connectAsPeer("stolen-peer", m) == nil {
			d.T.Fatalf("the peer port of %s accepts a revoked certificate", m.Name)
		}
	}
}

func (d *drill) connectAsPeer(certificate string, m *harness.Member) error {
	defer d.holdFaults()()
	cfg := d.tlsConfig(certificate, d.prod("peer-ca.crt"))
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: cfg}
	client := http.Client{Transport: transport, Timeout: *patience}
	resp, err := client.Get(m.PeerURL() + "/version")
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// rotateArchiveKey follows backup-and-restore.md#encryption-and-key-rotation, and then restores the
// writes from the time of each key.
func rotateArchiveKey(d *drill) {
	d.install()
	d.startClients()
	file, keys := d.path("archive.key"), ""
	d.Env = append(slices.Clone(d.Env), "KVORUM_ARCHIVE_KEY="+file)
	for range 2 {
		key, err := age.GenerateX25519Identity()
		d.must(err)
		keys += key.String() + "\n"
		d.must(os.WriteFile(file, []byte(keys), 0o600))
		d.restartEach(func(m *harness.Member) { m.Env = d.Env })
	}
	d.awaitHealthy()
	d.stopClients()
	d.verifyArchive()
	other, err := age.GenerateX25519Identity()
	d.must(err)
	d.must(os.WriteFile(d.path("other.key"), []byte(other.String()), 0o600))
	if out, err := d.try("restore", "--from="+d.path("archive"), "--data-dir="+d.path("stolen"),
		"--archive-key="+d.path("other.key")); err == nil {
		d.T.Fatalf("the latest state can be restored with another key:\n%s", out)
	}
	d.lose(d.Members...)
	d.restoreFromArchive()
}
