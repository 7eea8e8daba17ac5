package host_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// accessRules requires an API key for everything, and a role for administration. Since 0.2.0, a
// program may also have a rule for backups. Missing credentials make it panic.
type accessRules struct{ inInterceptors, byCertificate, namesBackups bool }

func (a accessRules) check(ctx context.Context, method string) error {
	role := metadata.ValueFromIncomingContext(ctx, "role")[0]
	if p, _ := peer.FromContext(ctx); a.byCertificate {
		role = p.AuthInfo.(credentials.TLSInfo).State.PeerCertificates[0].Subject.CommonName
	}
	if metadata.ValueFromIncomingContext(ctx, "key-bin")[0] != "\xff" ||
		strings.HasPrefix(method, "/RaftAdmin/") && role != "admin" ||
		a.namesBackups && method == hostpb.Backup_Save_FullMethodName && role != "backup" {
		return errors.New("denied")
	}
	return nil
}

func (a accessRules) config() host.Config {
	if !a.inInterceptors {
		return host.Config{Authorize: a.check}
	}
	return host.Config{ServerOptions: []grpc.ServerOption{
		grpc.UnaryInterceptor(func(
			ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler,
		) (any, error) {
			if err := a.check(ctx, info.FullMethod); err != nil {
				return nil, err
			}
			return next(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(
			srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler,
		) error {
			if err := a.check(s.Context(), info.FullMethod); err != nil {
				return err
			}
			return next(srv, s)
		}),
	}}
}

func TestBackupIsPermittedByName(t *testing.T) {
	for bits := range 8 {
		rules := accessRules{bits&1 != 0, bits&2 != 0, bits&4 != 0}
		synctest.Test(t, func(t *testing.T) {
			d, ca := disaster{newGroup(t)}, certtest.NewAuthority(t, t.TempDir(), "ca")
			cfg, member := rules.config(), ca.Issue("a", "member", "a")
			cfg.Bootstrap = true
			cfg.TLS = host.TLS{CertFile: member.Cert, KeyFile: member.Key, TrustedCAFile: ca.File}
			d.start("a", cfg)
			for role, want := range map[string]bool{
				"user": false, "backup": rules.namesBackups, "admin": !rules.namesBackups,
			} {
				if err := d.saveAs(ca, role); (err == nil) != want {
					t.Errorf("%+v, as %s: %v", rules, role, err)
				}
			}
		})
	}
}

func (d disaster) saveAs(ca *certtest.Authority, role string) error {
	pair := ca.Issue(role, role)
	config, err := tlsconfig.Options{
		CertFile: pair.Cert, KeyFile: pair.Key, TrustedCAFile: ca.File,
	}.Client()
	d.must(err)
	conn, err := grpc.NewClient("passthrough:///a:1", grpc.WithContextDialer(d.network.Dial(role)),
		grpc.WithTransportCredentials(credentials.NewTLS(config())))
	d.must(err)
	defer conn.Close()
	ctx := metadata.AppendToOutgoingContext(within(d.t), "role", role, "key-bin", "\xff")
	stream, err := hostpb.NewBackupClient(conn).Save(ctx, &hostpb.SaveRequest{})
	d.must(err)
	_, err = stream.Recv()
	return err
}
