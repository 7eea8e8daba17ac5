package embedded

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// TestClients makes the same calls with an in-process client and with one over mutual TLS.
func TestClients(t *testing.T) {
	t.Parallel()
	ctx, must, ca := bounded(t), checker(t), certtest.NewAuthority(t, t.TempDir(), "ca")
	pair := ca.Issue("member", "member", "127.0.0.1")
	var members []*kvorum.Member
	var urls []string
	for _, name := range []string{"a", "b"} {
		cfg, clients := peerOnly(t, name, urls...), listen(t)
		urls = append(urls, "https://"+clients.Addr().String())
		cfg.ClientListeners, cfg.AdvertiseClientURLs = []net.Listener{clients}, urls[len(members):]
		cfg.ClientTLS = kvorum.TLS{CertFile: pair.Cert, KeyFile: pair.Key, TrustedCAFile: ca.File}
		cfg.MaxRequestBytes, cfg.ElectionTimeout = 3<<20, 10*time.Second // no election fails a put
		members = append(members, openReady(t, cfg))
	}
	enableAuth(t, members[0])
	secure, err := tlsconfig.Options{
		CertFile: pair.Cert, KeyFile: pair.Key, TrustedCAFile: ca.File,
	}.Client()
	must(nil, err)
	stopped := listen(t)
	must(nil, stopped.Close())
	for name, connect := range map[string]func(clientv3.Config) (*clientv3.Client, error){
		"in-process": members[0].NewClient,
		"network": func(cfg clientv3.Config) (*clientv3.Client, error) {
			cfg.Endpoints, cfg.TLS = urls[:1], secure()
			cfg.MaxCallSendMsgSize, cfg.Logger = 4<<20, zap.NewNop()
			return clientv3.New(cfg)
		},
	} {
		t.Run(name, func(t *testing.T) {
			must := checker(t)
			_, err := connect(clientv3.Config{Username: "root", Password: "wrong"})
			if !errors.Is(err, rpctypes.ErrAuthFailed) {
				t.Errorf("wrong password: %v", err)
			}
			c, err := connect(asRoot)
			must(c, err)
			defer c.Close()
			must(c.Put(ctx, "large", strings.Repeat("x", 2<<20)))
			for i, url := range append(c.Endpoints(), urls...) {
				status, err := c.Status(ctx, url)
				if must(status, err); status.Header.MemberId != members[i/2].ID() {
					t.Errorf("member %x responded at %s", status.Header.MemberId, url)
				}
			}
			brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			defer cancel()
			if _, err := c.Status(brief, "https://"+stopped.Addr().String()); err == nil {
				t.Error("a stopped member responded")
			}
			must(nil, c.Sync(ctx))
			for seen := make(map[uint64]bool); len(seen) < len(members); {
				resp, err := c.Get(ctx, "k")
				must(resp, err)
				seen[resp.Header.MemberId] = true
			}
		})
	}
}

func TestSyncWithoutClientURLs(t *testing.T) {
	ctx, must := bounded(t), checker(t)
	c := openReady(t, kvorum.Config{DataDir: t.TempDir()}).Client()
	must(nil, c.Sync(ctx))
	must(c.Status(ctx, c.Endpoints()[0]))
	must(c.Put(ctx, "k", "v"))
}
