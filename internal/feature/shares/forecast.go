package shares

import (
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/kubeobject"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/member/admission"
)

// Predict is Reserve for a dry run. It neither reserves, compacts nor records anything. compacts is
// set if Reserve would compact the history.
func (g *Guard) Predict(f admission.Forecast) (compacts bool, err error) {
	if len(*g.prefixes.Load()) == 0 {
		return false, nil // as in TryReserve
	}
	puts, err := g.putsOf(f.Txn)
	if err != nil {
		return false, err
	}
	g.setCapacity()
	costBytes, quota := command.Cost(f.Txn), g.Quota()
	c := g.claimOf(puts, spacePool, costBytes)
	for _, put := range puts {
		// The earlier transactions can turn the resource into a flood.
		added := f.Growth(put.resource.KeyPrefix)
		if put.write.isCreation() && g.floodsAfter(put.resource, added) {
			c.resource, c.write, c.limit = put.resource, put.write, floodLimit
		}
	}
	leased := g.claimOf(puts, memoryPool, 0)
	sizeBytes := f.SizeBytes + costBytes
	switch {
	case leased.limit == floodLimit && !fits(g.LeasedKeyBytes(), floodLimit, g.LeasedKeyMemory()):
		return false, errOverShare[memoryPool]
	case fits(sizeBytes, c.limit, quota):
		return false, nil
	case g.compactsFor(c, sizeBytes, f.HistoryBytes, quota):
		return true, nil
	case c.resource != (kubeobject.Resource{}):
		return false, errOverShare[spacePool]
	}
	return false, nil // only the quota itself limits this write
}

// floodsAfter reports whether a resource floods the database once it has grown by added.
func (g *Guard) floodsAfter(r kubeobject.Resource, added mvcc.Usage) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	a := *g.accountLocked(r)
	a.Growth[spacePool] += added.Bytes + added.Keys*mvcc.FootprintOf("", 0, false).Bytes
	return g.ledger.floods(&a, spacePool)
}
