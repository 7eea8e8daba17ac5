package logical_test

import (
	"os"
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// TestRevokedMajorityKeepsTheQuorum revokes the certificates with which two of three members dial.
func TestRevokedMajorityKeepsTheQuorum(t *testing.T) {
	f := newFleet(t, 3)
	ca := certtest.NewAuthority(t, f.dir, "ca")
	server := ca.Issue("server", "server", f.subnet+"1", f.subnet+"2", f.subnet+"3")
	dialers := make(map[int]certtest.Pair)
	for i := 1; i <= 3; i++ {
		dialers[i] = ca.Issue(name(i), name(i))
		ca.Revoke(name(i)+".crl", true)
	}
	f.tune = func(i int, cfg *node.Config) {
		cfg.Peers[0].Scheme = "https"
		for _, urls := range cfg.Server.InitialCluster {
			urls[0] = "https" + urls[0][len("http"):]
		}
		cfg.SharedCRLFile = f.dir + "/" + name(i) + ".crl"
		cfg.PeerTLS.Options = tlsconfig.Options{
			CertFile: server.Cert, KeyFile: server.Key, TrustedCAFile: ca.File,
			ClientCertFile: dialers[i].Cert, ClientKeyFile: dialers[i].Key,
		}
	}
	f.startAll()
	ca.Revoke("m1.crl", true, dialers[2].Serial, dialers[3].Serial)
	f.shows(func() {
		f.put(clientPort, "k", "v")
		ca.Issue("m2", "m2")
		ca.Issue("m3", "m3")
	}, health.CRLDeferred)

	intact, err := os.ReadFile(ca.File)
	f.must(err)
	certtest.Replace(t, ca.File, append(intact[1:len(intact):len(intact)], intact...))
	f.shows(func() { certtest.Replace(t, ca.File, intact) }, health.TLSIncomplete)
}
