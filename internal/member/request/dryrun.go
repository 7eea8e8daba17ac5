package request

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/admission"
)

// ErrInvalidDryRun is returned for a request that DryRun cannot evaluate.
var ErrInvalidDryRun = errors.New("a dry run requires puts and deletes of single keys, and the " +
	"sizes of each")

// DryRun passes a transaction through the checks of a write, as if the earlier transactions of its
// series had been applied. Unlike a write, it never compacts the history or raises an alarm.
//
// The member keeps nothing between two requests. The caller carries the growth of the series, and
// can only mislead itself with wrong numbers.
func (p *Pipeline) DryRun(
	ctx context.Context, req *keyspb.DryRunRequest,
) (*keyspb.DryRunResponse, error) {
	scan, err := p.BeginScan(ctx, nil)
	defer scan.End()
	if err != nil {
		return nil, err
	}
	if err := p.local.ReadBarrier(ctx, false); err != nil {
		return nil, err
	}
	d := &dryRun{pipeline: p, earlier: req.Growth, prefixes: make(map[string]mvcc.Usage)}
	if err := d.read(req); err != nil {
		return nil, err
	}
	who := auth.CallerFrom(ctx)
	by, err := p.auth.Sign(ctx, who, d.txn)
	if err != nil {
		return nil, err
	}
	w := pendingWrite{pipeline: p, who: who, req: d.txn}
	if _, err := w.encode(by, nil); err != nil {
		return nil, err
	}
	if d.hasAlarm(pb.AlarmType_CORRUPT) {
		return nil, store.ErrCorrupt
	}
	resp := &keyspb.DryRunResponse{Header: p.local.FillHeader(nil)}
	quotaShortage := d.checkPrefixQuotas(ctx)
	compacts, spaceShortage := d.checkSpace(ctx)
	switch {
	case quotaShortage != nil:
		resp.Shortage = quotaShortage.Error() +
			`: delete keys, or raise the limit with "kvorum quota update"`
	case spaceShortage != nil:
		resp.Shortage = spaceShortage.Error()
	default:
		resp.Compacts = compacts
	}
	resp.Growth = d.growth()
	return resp, nil
}

// dryRun is the check of one transaction.
type dryRun struct {
	pipeline *Pipeline
	earlier  *keyspb.Growth
	// prefixes has the growth of the earlier transactions, for each prefix that a check has read.
	prefixes map[string]mvcc.Usage

	// txn has zeros in place of the values, and effects the change of usage of each of its keys.
	txn     *pb.TxnRequest
	effects []keyEffect
	// addedBytes is what txn adds to the database, and historyBytes what it turns into history.
	addedBytes, historyBytes int64
}

type keyEffect struct {
	key    string
	growth mvcc.Usage
}

// read validates a request, and computes the effects of its transaction.
func (d *dryRun) read(req *keyspb.DryRunRequest) error {
	local := d.pipeline.local
	if len(req.Sizes) == 0 || len(req.Sizes) != len(req.Txn.GetSuccess()) {
		return ErrInvalidDryRun
	}
	if err := checkOps(req.Txn, local.MaxTxnOps()); err != nil {
		return err
	}
	for _, g := range req.Growth.GetPrefixes() {
		d.prefixes[string(g.Prefix)] = mvcc.Usage{Keys: g.Keys, Bytes: g.Bytes}
	}
	d.txn = proto.CloneOf(req.Txn)
	leftBytes := int64(local.MaxRequestBytes()) // limits what a small request allocates
	for i, op := range d.txn.Success {
		size, put, del := req.Sizes[i], op.GetRequestPut(), op.GetRequestDeleteRange()
		var e keyEffect
		switch {
		case size.ValueBytes > leftBytes:
			return fmt.Errorf("%w: the limit is %d bytes", ErrRequestTooLarge,
				local.MaxRequestBytes())
		case put != nil && size.ValueBytes >= 0:
			leftBytes -= size.ValueBytes
			put.Value = make([]byte, size.ValueBytes)
			e.key = string(put.Key)
			e.growth = mvcc.Usage{Keys: 1, Bytes: int64(len(e.key)) + size.ValueBytes}
			d.addedBytes += mvcc.FootprintOf(e.key, size.ValueBytes, false).Bytes
		case del != nil && len(del.RangeEnd) == 0:
			e.key = string(del.Key)
			tombstoneBytes := mvcc.FootprintOf(e.key, 0, false).Bytes
			d.addedBytes += tombstoneBytes
			d.historyBytes += tombstoneBytes
		default:
			return ErrInvalidDryRun
		}
		if size.Exists {
			e.growth.Keys--
			e.growth.Bytes -= int64(len(e.key)) + size.PreviousBytes
			d.historyBytes += mvcc.FootprintOf(e.key, size.PreviousBytes, false).Bytes
		}
		d.effects = append(d.effects, e)
	}
	return command.Check(d.txn)
}

func (d *dryRun) hasAlarm(kind pb.AlarmType) bool {
	return slices.ContainsFunc(d.pipeline.local.ActiveAlarms(),
		func(a *pb.AlarmMember) bool { return a.Alarm == kind })
}

// checkPrefixQuotas also checks the quotas that the caller may not read, but does not name them.
func (d *dryRun) checkPrefixQuotas(ctx context.Context) (shortage error) {
	for _, q := range d.pipeline.cfg.Store.Quotas() {
		growth := d.growthUnder(q.Prefix)
		if growth == (mvcc.Usage{}) {
			continue
		}
		q.Usage = q.Add(d.earlierUnder(q.Prefix))
		exceeded := q.ExceededBy(growth)
		if exceeded == nil {
			continue
		}
		shortage = fmt.Errorf("prefix %q is limited to %d %s, and would have %d", q.Prefix,
			exceeded.Limit, exceeded.Unit, exceeded.Needed)
		mayRead := access.MayRead(keyspace.PrefixRange(q.Prefix))
		if _, err := d.pipeline.auth.AllowCaller(ctx, auth.CallerFrom(ctx), mayRead); err != nil {
			shortage = store.ErrQuotaExceeded
		}
	}
	return shortage
}

// checkSpace checks the limits that apply only to a transaction with a put.
func (d *dryRun) checkSpace(ctx context.Context) (compacts bool, shortage error) {
	cfg, costBytes := d.pipeline.cfg, command.Cost(d.txn)
	if costBytes == 0 {
		return false, nil
	}
	f := admission.Forecast{
		Txn:          d.txn,
		SizeBytes:    cfg.Store.SizeBytes() + d.earlier.GetSizeBytes(),
		HistoryBytes: cfg.Store.HistoryBytes() + d.earlier.GetHistoryBytes(),
		AddedBytes:   d.earlier.GetSizeBytes() + d.addedBytes,
		Growth:       d.earlierUnder,
	}
	sharesCompact, rejection := cfg.Admission.Predict(ctx, f)
	compacts, shortage = cfg.Space.Predict(f.SizeBytes+costBytes, f.HistoryBytes)
	switch {
	case shortage != nil && !sharesCompact:
		return false, shortage
	case d.hasAlarm(pb.AlarmType_NOSPACE):
		return false, errors.New(`a NOSPACE alarm is active: clear it with "kvorum alarm disarm"`)
	case errors.Is(rejection, store.ErrNoSpace), errors.Is(rejection, store.ErrQuotaExceeded):
		return false, fmt.Errorf("%w: raise the storage quota", rejection)
	}
	return compacts || sharesCompact, rejection
}

// earlierUnder returns the growth of the earlier transactions under a prefix, and adds the prefix
// to the response.
func (d *dryRun) earlierUnder(prefix string) mvcc.Usage {
	earlier := d.prefixes[prefix]
	d.prefixes[prefix] = earlier
	return earlier
}

func (d *dryRun) growthUnder(prefix string) (sum mvcc.Usage) {
	for _, e := range d.effects {
		if strings.HasPrefix(e.key, prefix) {
			sum = sum.Add(e.growth)
		}
	}
	return sum
}

// growth returns the growth of the series, including this transaction.
func (d *dryRun) growth() *keyspb.Growth {
	g := &keyspb.Growth{
		SizeBytes:    d.earlier.GetSizeBytes() + d.addedBytes,
		HistoryBytes: d.earlier.GetHistoryBytes() + d.historyBytes,
	}
	for _, prefix := range slices.Sorted(maps.Keys(d.prefixes)) {
		sum := d.prefixes[prefix].Add(d.growthUnder(prefix))
		g.Prefixes = append(g.Prefixes,
			&keyspb.PrefixGrowth{Prefix: []byte(prefix), Keys: sum.Keys, Bytes: sum.Bytes})
	}
	return g
}
