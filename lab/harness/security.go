package harness

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// Security selects the TLS flags of a cluster.
type Security int

const (
	// Plaintext uses no TLS.
	Plaintext Security = iota
	// ServerTLS requires client certificates only between members.
	ServerTLS
	// MutualTLS also requires them from clients.
	MutualTLS
)

// certifiedHosts is the number of loopback addresses for which the certificate is valid.
const certifiedHosts = 32

// Certificates is a CA and one certificate, which all members and clients of a cluster present.
// The zero value means that TLS is off.
type Certificates struct {
	CA          *certtest.Authority
	Certificate certtest.Pair
	// TLS is the configuration of new clients.
	TLS *tls.Config
}

// Issue writes new certificates to dir, and returns them with the members' TLS flags. They are
// valid on loopback and for the given hosts.
func (s Security) Issue(t certtest.T, dir string, hosts ...string) (Certificates, []string) {
	for i := range certifiedHosts {
		hosts = append(hosts, fmt.Sprint("127.0.0.", i+1))
	}
	authority := certtest.NewAuthority(t, dir, "ca")
	pair := authority.Issue("member", "member", hosts...)
	ca, cert, key := authority.File, pair.Cert, pair.Key
	flags := []string{
		"--cert-file=" + cert, "--key-file=" + key, "--peer-cert-file=" + cert,
		"--peer-key-file=" + key, "--peer-trusted-ca-file=" + ca, "--peer-client-cert-auth",
	}
	client := tlsconfig.Options{TrustedCAFile: ca}
	if s == MutualTLS {
		flags = append(flags, "--trusted-ca-file="+ca, "--client-cert-auth")
		client.CertFile, client.KeyFile = cert, key
	}
	config, err := client.Client()
	if err != nil {
		t.Fatal(err)
	}
	return Certificates{authority, pair, config()}, flags
}

// EnableAuth adds the user root and enables authentication. New clients then log in as root.
func (c *Cluster) EnableAuth(password string) {
	c.T.Helper()
	client := c.Members[0].Etcd()
	c.Until("the user root exists", func(ctx context.Context) error {
		_, err := client.UserAdd(ctx, "root", password)
		if err == nil || errors.Is(err, rpctypes.ErrUserAlreadyExist) {
			_, err = client.UserGrantRole(ctx, "root", "root")
		}
		return err
	})
	_, err := client.AuthEnable(c.Ctx)
	Must(c.T, err)
	c.User, c.Password = "root", password
}
