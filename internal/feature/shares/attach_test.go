package shares

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// TestReplayUsesTheQuotaOfALaterFeature covers autopilot and logical clusters, which set the quota
// after the shares are attached. The ledger needs it for the entries that the engine replays.
func TestReplayUsesTheQuotaOfALaterFeature(t *testing.T) {
	const quotaBytes = 7 << 20
	cfg := membertest.SoleConfig(vfs.NewMem())
	cfg.KubernetesShares = true
	var got int64
	errNoEngine := errors.New("the test opens no engine")
	_, err := member.Open(cfg, Attach, func(a *member.Assembly) error {
		a.Space.Limits = func() space.Limits { return space.Limits{QuotaBytes: quotaBytes} }
		a.OpenEngine = func() error {
			got = a.Sizes.(*Guard).ledger.Capacity[spacePool]
			return errors.Join(errNoEngine, a.Store.Close())
		}
		return nil
	})
	if !errors.Is(err, errNoEngine) || got != quotaBytes {
		t.Errorf("the ledger has a capacity of %d bytes, want %d: %v", got, quotaBytes, err)
	}
}
