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

// certifiedHosts is the number of hosts for which the certificate is valid.
const certifiedHosts = 32

// Certificates is a CA and one certificate, which all members and clients of a cluster present.
// The zero value means that TLS is off.
type Certificates struct {
	CA          *certtest.Authority
	Certificate certtest.Pair
	// TLS is the configuration of new clients.
	TLS *tls.Config
}

// Panicking implements certtest.T without a test. Certificates fail only if their new directory is
// not writable.
type Panicking struct{}

// Helper does nothing.
func (Panicking) Helper() {}

// Fatal panics.
func (Panicking) Fatal(args ...any) { panic(fmt.Sprint(args...)) }

// secure writes new certificates to Dir, and adds the members' TLS flags.
func (c *Cluster) secure() {
	var hosts []string
	for i := range certifiedHosts {
		hosts = append(hosts, fmt.Sprint("127.0.0.", i+1))
		if c.Network != nil {
			hosts = append(hosts, c.Network.Address(i))
		}
	}
	authority := certtest.NewAuthority(Panicking{}, c.Dir, "ca")
	pair := authority.Issue("member", "member", hosts...)
	ca, cert, key := authority.File, pair.Cert, pair.Key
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
	if err != nil {
		panic(err) // the files have just been written
	}
	c.Certificates = Certificates{authority, pair, config()}
	c.Flags = append(flags, c.Flags...)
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
