package admission

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// Forecast is a transaction of a dry run, and the database as the earlier ones would leave it.
type Forecast struct {
	Txn                     *pb.TxnRequest
	SizeBytes, HistoryBytes int64
	// AddedBytes is what the earlier transactions and Txn add to the database.
	AddedBytes int64
	// Growth returns what the earlier transactions add under a prefix. It counts only those during
	// whose check it was called with that prefix.
	Growth func(prefix string) mvcc.Usage
}

// Predict returns the error with which the checks for space and memory would reject a transaction
// that adds data. compacts is set if the history would be compacted to admit it. Predict reserves
// nothing. The caller must be authorized.
func (c *Cluster) Predict(ctx context.Context, f Forecast) (compacts bool, err error) {
	// The shares come first, because they must see each transaction; see Forecast.Growth.
	if c.member.Shares != nil {
		compacts, err = c.member.Shares.Predict(f)
		if err != nil {
			return false, err
		}
	}
	if c.limitsHistory(f.Txn, f.SizeBytes) {
		if err := c.checkHistoryShare(f.Txn, f.SizeBytes); err != nil {
			return false, err
		}
	}
	if c.writePressure() == Rejecting {
		return false, ErrOutOfMemory
	}
	t := &Ticket{Request: Request{Caller: new(auth.CallerFrom(ctx)), Message: f.Txn, Kind: Write}}
	if c.admitLeasedPut(t) != nil {
		if err := c.checkLeasedPut(ctx, t); err != nil {
			return false, err
		}
	}
	if c.member.Disk != nil {
		err = c.member.Disk.Predict(f.AddedBytes)
	}
	return compacts, err
}
