package lessor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// maxHandoverLeases limits one message of a handover, to about 1 MiB.
const maxHandoverLeases = 10_000

// endTerm stops the Expirer. After a leadership transfer, it sends the deadlines to the successor.
//
// After any other loss of leadership, clients may have been unable to renew for some time, so the
// next leader rightly restarts each TTL. A failed handover has the same harmless effect.
func (l *Lessor) endTerm(ctx context.Context, term group.Term) {
	now := l.member.Leadership()
	transferred := now.Transferred == term && now.Term == term+1
	if !transferred || l.member.Store().FeatureLevel() < level.LeaseHandover {
		l.tracker.Expirer.Stop()
		return
	}
	h := l.tracker.Expirer.HandOver(time.Now())
	if len(h.Leases) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.cfg.Grace)
	defer cancel()
	if err := l.sendHandover(ctx, h); err != nil {
		l.cfg.Logger.Warn("failed to hand over the remaining TTLs of the leases; the new leader "+
			"restarts them", "error", err)
	}
}

func (l *Lessor) sendHandover(ctx context.Context, h lease.Handover) error {
	successor, err := l.awaitSuccessor(ctx, group.Term(h.Term)+1)
	if err != nil {
		return err
	}
	for part := range slices.Chunk(h.Leases, maxHandoverLeases) {
		encoded, err := json.Marshal(lease.Handover{Term: h.Term, Leases: part})
		if err != nil {
			return err
		}
		err = l.callLeader(ctx, successor, "Inherit", wrapperspb.Bytes(encoded), new(emptypb.Empty))
		if err != nil {
			return err
		}
	}
	return nil
}

var errNoSuccessor = errors.New("the successor has not won its election")

// awaitSuccessor returns the leader of term.
func (l *Lessor) awaitSuccessor(ctx context.Context, term group.Term) (group.MemberID, error) {
	for {
		_, changed := l.member.LeaderChanged()
		switch now := l.member.Leadership(); {
		case now.Term != term:
			return 0, errNoSuccessor
		case now.Leader != 0:
			return now.Leader, nil
		}
		select {
		case <-changed:
		case <-l.member.Done():
			return 0, errNoSuccessor
		case <-ctx.Done():
			return 0, errNoSuccessor
		}
	}
}

// Inherit applies a part of the previous leader's lease.Handover, which is encoded as JSON.
func (l *Lessor) Inherit(ctx context.Context, req *wrapperspb.BytesValue) (*emptypb.Empty, error) {
	var h lease.Handover
	if err := json.Unmarshal(req.Value, &h); err != nil {
		return nil, fmt.Errorf("invalid handover of leases: %w", err)
	}
	for {
		started := l.tracker.Expirer.Changed()
		err := l.tracker.Expirer.Inherit(time.Now(), h, l.cfg.Grace)
		if !errors.Is(err, lease.ErrNotLeader) {
			return new(emptypb.Empty), err
		}
		if !wait.On(ctx, started) {
			return nil, err
		}
	}
}

// AwaitHandover waits until a member that has transferred its leadership has also sent the
// deadlines of the leases, so that it can stop. That takes at most Config.Grace.
func (l *Lessor) AwaitHandover() {
	now := l.member.Leadership()
	if run := l.expiry.Load(); run != nil && run.term == now.Transferred && now.Term > run.term {
		<-run.done
	}
}
