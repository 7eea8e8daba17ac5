package shares

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/member/admission"
)

// TestPredictionMatchesTheWrites predicts a series of creations, and then performs it.
func TestPredictionMatchesTheWrites(t *testing.T) {
	for name, fill := range map[string]func(*fixture){
		"the series becomes a flood": func(f *fixture) { f.hold("secrets/", 80) },
		"the history is compacted": func(f *fixture) {
			f.hold("secrets/", 60)
			f.hold("secrets/", 25)
		},
	} {
		withKubernetes(t, name, func(t *testing.T, f *fixture) {
			fill(f)
			f.tick()
			var growth mvcc.Usage
			forecast := admission.Forecast{
				SizeBytes: f.store.SizeBytes(), HistoryBytes: f.store.HistoryBytes(),
				Growth: func(string) mvcc.Usage { return growth },
			}
			predicted, willCompact := 0, false
			for ; predicted < 200; predicted++ {
				key := fmt.Sprint(prefix, reports, predicted)
				put := &pb.PutRequest{Key: []byte(key), Value: []byte(kib(16))}
				forecast.Txn = &pb.TxnRequest{
					Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
				}
				compacts, err := f.Predict(forecast)
				if err != nil {
					break
				}
				willCompact = willCompact || compacts
				growth = growth.Add(mvcc.Usage{Keys: 1, Bytes: int64(len(key) + len(put.Value))})
				forecast.SizeBytes += mvcc.FootprintOf(key, int64(len(put.Value)), false).Bytes
			}
			if f.store.CompactRevision() > 0 {
				t.Error("the prediction has compacted the history")
			}
			written := 0
			for written < 200 && f.put(fmt.Sprint(reports, written), kib(16)) == nil {
				written++
			}
			// The last compaction may discard up to minHistoryPercent more than it has to.
			if written < predicted || written > predicted+3 ||
				willCompact != (f.store.CompactRevision() > 0) {
				t.Errorf("predicted %d writes and a compaction: %t, but got %d and revision %d",
					predicted, willCompact, written, f.store.CompactRevision())
			}
		})
	}
}
