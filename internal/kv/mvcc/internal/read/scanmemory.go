package read

import (
	"context"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/util/budget"
)

const (
	// scanChunkBytes is how much the consumer of a Scan is assumed to collect before it sends.
	scanChunkBytes = 64 << 10
	// sampledKeys is the number of keys from which a scan predicts the size of its values.
	sampledKeys = 256
)

// scanMemory is the memory of a scan whose pairs are sent to a client. A chunk ends only after a
// whole pair, so that memory depends on the largest one. A nil scanMemory charges nothing.
type scanMemory struct {
	stream                *budget.Stream
	partBytes, chunkBytes int64
	loaded                pairSizes
}

// pairSizes describes the keys and values of some pairs.
type pairSizes struct{ totalBytes, maxBytes int64 }

func (p *pairSizes) add(sizeBytes int) {
	p.totalBytes += int64(sizeBytes)
	p.maxBytes = max(p.maxBytes, int64(sizeBytes))
}

// beginStream waits for the memory that the first pairs of the scan need. The index has only the
// size of each key's latest value, and later pairs may be larger, so add corrects the prediction.
func (s *Scan) beginStream(ctx context.Context, partBytes, chunkBytes int64) (*scanMemory, error) {
	m := &scanMemory{partBytes: partBytes, chunkBytes: chunkBytes}
	var predicted pairSizes
	var sampled, visited int64
	err := s.pinned.AscendAt(s.iv, s.part.at, index.WithoutValues, func(e *index.Entry) bool {
		visited++
		if _, exists := e.At(s.part.at); exists {
			sampled++
			sizeBytes := len(e.Key)
			if !s.part.noValues {
				sizeBytes += e.ValueBytes()
			}
			predicted.add(sizeBytes)
		}
		return sampled < s.keys && visited < sampledKeys
	})
	if err != nil {
		return nil, err
	}
	if sampled < s.keys {
		predicted.totalBytes += chunkBytes // the other keys may fill a chunk
	}
	ctx, cancel := budget.LimitWait(ctx)
	defer cancel()
	m.stream, err = budget.FromContext(ctx).BeginStream(ctx, m.bytesFor(predicted))
	return m, err
}

func (m *scanMemory) bytesFor(pairs pairSizes) int64 {
	return m.partBytes + copiesInResponse*min(pairs.totalBytes, m.chunkBytes+pairs.maxBytes)
}

// add charges a pair that has been loaded.
func (m *scanMemory) add(kv *mvccpb.KeyValue) {
	if m != nil {
		m.loaded.add(len(kv.Key) + len(kv.Value))
		m.stream.GrowTo(m.bytesFor(m.loaded))
	}
}

func (m *scanMemory) end() {
	if m != nil {
		m.stream.End()
	}
}
