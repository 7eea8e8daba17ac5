package harness

import (
	"context"
	"errors"
	"fmt"
	"slices"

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

func (c *Cluster) issueCertificates() {
	var hosts []string
	for i := range certifiedHosts {
		hosts = append(hosts, fmt.Sprint("127.0.0.", i+1))
	}
	c.CA = certtest.NewAuthority(c.T, c.Dir, "ca")
	c.Certificate = c.CA.Issue("member", "member", hosts...)
	ca, cert, key := c.CA.File, c.Certificate.Cert, c.Certificate.Key
	flags := []string{
		"--cert-file=" + cert, "--key-file=" + key, "--peer-cert-file=" + cert,
		"--peer-key-file=" + key, "--peer-trusted-ca-file=" + ca, "--peer-client-cert-auth",
	}
	client := tlsconfig.Options{TrustedCAFile: ca}
	if c.Security == MutualTLS {
		flags = append(flags, "--trusted-ca-file="+ca, "--client-cert-auth")
		client.CertFile, client.KeyFile = cert, key
	}
	config, err := client.Client()
	Must(c.T, err)
	c.Flags, c.TLS = slices.Concat(flags, c.Flags), config()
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
