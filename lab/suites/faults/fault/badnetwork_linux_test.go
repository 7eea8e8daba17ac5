package fault

import (
	"context"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
)

// badNetworks are the network conditions that a cluster must tolerate.
var badNetworks = []faults.LinkFaults{
	{
		DelayLeast: 5 * time.Millisecond, DelayMost: 15 * time.Millisecond, Loss: 0.01,
		Duplicate: 0.01,
	},
	{
		DelayLeast: 40 * time.Millisecond, DelayMost: 60 * time.Millisecond, Loss: 0.03,
		Duplicate: 0.03,
	},
	{DelayLeast: 100 * time.Millisecond, DelayMost: 200 * time.Millisecond, Loss: 0.01},
	{Loss: 0.15},
}

const (
	writesInBadNetwork      = 50
	writesInBadNetworkShort = 15
)

// TestBadNetwork writes while an in-process switch delays, drops and duplicates the packets between
// members. With the default settings, every member must keep accepting writes, and no acknowledged
// write may be lost.
func TestBadNetwork(t *testing.T) {
	w := faults.MustSwitch(t, members, *seedFlag)
	b := startTrial(t, harness.Config{Network: w})
	load := b.startWriters()
	figures := newTable("longest gap between acknowledged writes on one member")
	networks, writes := badNetworks, int64(writesInBadNetwork)
	if testing.Short() {
		networks, writes = badNetworks[1:2], writesInBadNetworkShort
	}
	for _, f := range networks {
		if err := b.writeUnderFaults(t, w, f, writes, figures); err != nil {
			t.Fatalf("%v: %v", f, err)
		}
	}
	load.Stop()
	must(t, b.final(t.Context()))
	acks, top := b.ledger.totals()
	t.Logf("%d writes acknowledged up to revision %d, none lost\n%v", acks, top,
		figures)
}

// writeUnderFaults waits for each member to acknowledge writes under the faults f, then clears the
// faults and verifies the data.
func (b *trial) writeUnderFaults(
	t *testing.T, w *faults.Switch, f faults.LinkFaults, writes int64, figures *table,
) error {
	ctx, cancel := context.WithTimeout(t.Context(), 3*phaseMax)
	defer cancel()
	if err := b.serving(ctx); err != nil {
		return err
	}
	_, before, err := b.agreedLeader(ctx)
	if err != nil {
		return err
	}
	b.ledger.longestPause(seq(b.Size))
	began := time.Now()
	w.Set(f)
	if err := b.ledger.waitAcks(ctx, seq(b.Size), writes); err != nil {
		return err
	}
	took := time.Since(began)
	w.Set(faults.LinkFaults{})
	_, after, err := b.agreedLeader(ctx)
	if err != nil {
		return err
	}
	figures.add(f.String(), b.ledger.longestPause(seq(b.Size)))
	t.Logf("%v: %d writes per member took %.2f s, term increased by %d", f, writes,
		took.Seconds(), after-before)
	return b.verifyAll(ctx)
}
