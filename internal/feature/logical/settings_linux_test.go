package logical_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// awaitWarning waits until the cluster is healthy, and has a finding with a text.
func (f *fleet) awaitWarning(text string) {
	f.t.Helper()
	f.eventually(func(ctx context.Context) error {
		r, err := f.status(ctx)
		if err == nil && !(r.Findings.Healthy() && strings.Contains(fmt.Sprint(r.Findings), text)) {
			return fmt.Errorf("want the warning %q, but got %v", text, r.Findings)
		}
		return err
	})
}

func TestDifferentSettingsAllowARollingRestart(t *testing.T) {
	testrun.RequireFull(t)
	f := startTuned(t, 3, func(i int, cfg *node.Config) { cfg.Server.MaxLeases = i / 3 * 500 })
	f.shows(func() {
		f.awaitWarning("--max-leases (m1, m2: not set; m3: 500)")
		f.awaitCanStop(3)
		f.restartWith(3, nil)()
	}, health.SettingsDiffer)
}

func TestFindingOfAMissingRevocationList(t *testing.T) {
	f := newFleet(t, 1)
	ca := certtest.NewAuthority(t, f.dir, "ca")
	pair, list := ca.Issue("m1", "m1"), ca.Revoke("list", true)
	f.tune = func(i int, cfg *node.Config) {
		secure := *cfg.Clients[0]
		secure.Scheme, secure.Host = "https", f.address(i, 0)
		cfg.Metrics = append(cfg.Metrics, &secure)
		cfg.ClientTLS.Options = tlsconfig.Options{
			CertFile: pair.Cert, KeyFile: pair.Key, TrustedCAFile: ca.File, CRLFile: list,
		}
	}
	f.startAll()
	putBack := f.hide(list)
	f.awaitWarning("new client connections are rejected until --client-crl-file is valid")
	f.shows(putBack, health.TLSInvalid)
}
