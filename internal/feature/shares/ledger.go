package shares

import (
	"strings"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// pool is something limited that the resources share.
type pool int

const (
	spacePool  pool = iota // the storage quota
	memoryPool             // the memory for the keys that have a lease
	pools
)

const (
	// Recent growth is measured in bytes, not in time, so that it suits a flood of any speed.
	// Whenever the growth of all resources adds up to recentPercent of a pool, it is halved. That
	// stops while the pool is full, so a flood stays known for as long as it is rejected.
	recentPercent = 3
	// In each period, a resource regains 1/regainedFraction of the quota for enlarging its objects.
	// Otherwise an encrypted flood that looks like the steps of a deletion would block the real
	// steps even after it has ended.
	regainedFraction = 50_000

	// maxResources limits the accounts. Further resources count as keys that are not Kubernetes'.
	maxResources = 1 << 16
	// leasedKeyOverheadBytes is the memory that a key with a lease takes besides the key itself.
	leasedKeyOverheadBytes = 50
)

// tally is the number and the size of the current objects of a resource.
type tally struct {
	Objects int64        `json:"objects"`
	Held    [pools]int64 `json:"held"`
}

func tallyOf(key string, f mvcc.Footprint) tally {
	if f.Bytes == 0 {
		return tally{}
	}
	t := tally{Objects: 1}
	t.Held[spacePool] = f.Bytes
	if f.Leased {
		t.Held[memoryPool] = int64(len(key)) + leasedKeyOverheadBytes
	}
	return t
}

func (t tally) plus(o tally) tally {
	t.Objects += o.Objects
	for p := range pools {
		t.Held[p] += o.Held[p]
	}
	return t
}

func (t tally) minus(o tally) tally {
	t.Objects -= o.Objects
	for p := range pools {
		t.Held[p] -= o.Held[p]
	}
	return t
}

// account is the state of one resource. Its exported fields survive a restart.
type account struct {
	tally
	// Growth is the recent growth in each pool. Deletions reduce it, but never below 0.
	Growth [pools]int64 `json:"growth"`
	// Enlarged is what updates have added since the database became full, less what was freed.
	Enlarged int64 `json:"enlarged"`

	historyBytes int64 // an estimate
	// current and previous are the changes in the last two periods. Only reports use them.
	current, previous trend
	rejected          uint64
	lastRejected      claim
}

// trend is the growth of the current objects and of the history of a resource.
type trend struct{ liveBytes, historyBytes int64 }

// ledger holds the accounts of all resources. Its exported fields survive a restart. It is not safe
// for concurrent use.
type ledger struct {
	// Revision is that of the last change that the accounts include.
	Revision int64 `json:"revision"`
	// Capacity is not positive for a pool without a limit.
	Capacity [pools]int64 `json:"capacity"`
	// KeptHistoryBytes is the history that the member would not discard to admit a write.
	KeptHistoryBytes int64 `json:"keptHistory"`
	// Accounts is indexed by resource.KeyPrefix. The account of all other keys has the index "".
	Accounts map[string]*account `json:"accounts"`

	// held, growth and historyBytes are the sums of the accounts.
	held, growth [pools]int64
	historyBytes int64
	// keepsHistory is set if the member must not discard history to admit a write.
	keepsHistory bool
	// unsaved is the sum of the sizes of all changes since the ledger was saved.
	unsaved [pools]int64
}

func newLedger() *ledger { return &ledger{Accounts: map[string]*account{"": {}}} }

func (l *ledger) clone() ledger {
	c := *l
	c.Accounts = make(map[string]*account, len(l.Accounts))
	for keyPrefix, a := range l.Accounts {
		c.Accounts[keyPrefix] = new(*a)
	}
	return c
}

// others returns the account of the keys that are not Kubernetes objects.
func (l *ledger) others() *account { return l.Accounts[""] }

// accountOf returns the account for a resource.KeyPrefix, which it creates if necessary.
func (l *ledger) accountOf(keyPrefix string) *account {
	if a := l.Accounts[keyPrefix]; a != nil {
		return a
	}
	if len(l.Accounts) > maxResources {
		return l.others()
	}
	a := new(account)
	l.Accounts[strings.Clone(keyPrefix)] = a // do not keep the whole key
	return a
}

// isFull reports whether a pool has reached floodLimit, apart from history that can be compacted.
func (l *ledger) isFull(p pool) bool {
	used := l.held[p]
	if p == spacePool {
		used += l.KeptHistoryBytes
	}
	return l.Capacity[p] > 0 && used >= percent(l.Capacity[p], floodLimit)
}

// isMostlyKubernetes reports whether the resources hold more than half of a database of sizeBytes.
// The ledger may lack keys before a scan, and may still include history after a compaction.
func (l *ledger) isMostlyKubernetes(sizeBytes int64) bool {
	all := l.held[spacePool] + l.historyBytes
	others := l.others().Held[spacePool] + l.others().historyBytes
	return all-others > max(all, sizeBytes)/2
}

// apply records a put or a delete, and returns its effect on the resource's tally.
func (l *ledger) apply(keyPrefix string, r mvcc.Resize) tally {
	a := l.accountOf(keyPrefix)
	change := tallyOf(r.Key, r.New).minus(tallyOf(r.Key, r.Old))
	if a == l.others() {
		change.Held[memoryPool] = 0 // only the memory budget itself limits these keys
	}
	if r.Old.Bytes > 0 {
		l.countEnlargement(a, change.Held[spacePool])
	}
	l.historyBytes += r.Old.Bytes
	a.historyBytes += r.Old.Bytes
	a.current.historyBytes += r.Old.Bytes
	a.current.liveBytes += change.Held[spacePool]
	for p := range pools {
		wasFull := l.isFull(p)
		l.grow(a, p, change.Held[p])
		if !wasFull {
			l.keepRecent(p)
		}
	}
	l.adjust(a, change)
	l.Revision = r.Revision
	return change
}

// countEnlargement records the growth of an update or a delete, which may be negative.
func (l *ledger) countEnlargement(a *account, bytes int64) {
	capacity := l.Capacity[spacePool]
	switch {
	case !l.isFull(spacePool):
		a.Enlarged = 0
	case bytes > 0 && !l.keepsHistory && l.held[spacePool] < percent(capacity, floodLimit):
		// After a compaction, even a flood passes here. It must not use up the allowance for steps.
	default:
		// Other members admit writes too, and what exceeds the allowance must not become a debt.
		a.Enlarged = min(max(a.Enlarged+bytes, 0), percent(capacity, floodPercent))
	}
}

// adjust changes the tally of a resource, but not its growth.
func (l *ledger) adjust(a *account, change tally) {
	a.tally = a.tally.plus(change)
	for p := range pools {
		l.held[p] += change.Held[p]
	}
}

// grow changes the growth of a resource. bytes may be negative.
func (l *ledger) grow(a *account, p pool, bytes int64) {
	l.unsaved[p] += max(bytes, -bytes)
	bytes = max(bytes, -a.Growth[p])
	a.Growth[p] += bytes
	l.growth[p] += bytes
}

// keepRecent halves the growth in a pool until it is below recentPercent.
func (l *ledger) keepRecent(p pool) {
	recent := percent(l.Capacity[p], recentPercent)
	for recent > 0 && l.growth[p] >= recent {
		l.halve(p)
	}
}

func (l *ledger) halve(p pool) {
	for _, a := range l.Accounts {
		l.grow(a, p, -(a.Growth[p]+1)/2)
	}
}

// age halves the growth in the pools that are not full, so that a resource that has stopped growing
// is forgotten even if no other grows.
func (l *ledger) age() {
	for p := range pools {
		if !l.isFull(p) {
			l.halve(p)
		}
	}
}

// endPeriod starts the next period.
func (l *ledger) endPeriod() {
	for _, a := range l.Accounts {
		a.previous, a.current = a.current, trend{}
		a.Enlarged = max(a.Enlarged-l.Capacity[spacePool]/regainedFraction, 0)
	}
}

// correct replaces the tallies of the resources with those from a scan.
func (l *ledger) correct(scanned map[string]tally) {
	for keyPrefix := range scanned {
		l.accountOf(keyPrefix)
	}
	for keyPrefix, a := range l.Accounts {
		if a == l.others() {
			continue
		}
		l.adjust(a, scanned[keyPrefix].minus(a.tally))
		if a.Objects == 0 && a.historyBytes == 0 && a.rejected == 0 {
			l.grow(a, spacePool, -a.Growth[spacePool])
			l.grow(a, memoryPool, -a.Growth[memoryPool])
			delete(l.Accounts, keyPrefix)
		}
	}
}

// catchUp precedes correct if the ledger has missed writes, because of a crash or a snapshot. It
// counts the differences from the scan as growth.
func (l *ledger) catchUp(scanned map[string]tally, p pool) {
	for keyPrefix := range scanned {
		l.accountOf(keyPrefix)
	}
	floods := 0
	for keyPrefix, a := range l.Accounts {
		if a == l.others() {
			continue
		}
		missed := scanned[keyPrefix].Held[p] - a.Held[p]
		l.grow(a, p, missed)
		if missed >= percent(l.Capacity[p], floodPercent) {
			floods++
		}
	}
	switch {
	case l.isFull(p): // all missed growth took the reserve
	case floods <= 1:
		l.keepRecent(p)
	default:
		// The order of the missed writes is unknown, so the largest growth may be the oldest. A
		// flood that continues is found again, after it has taken floodPercent.
		for _, a := range l.Accounts {
			l.grow(a, p, -a.Growth[p])
		}
	}
}

// setLiveBytes assigns the space that no resource holds to the other keys.
func (l *ledger) setLiveBytes(bytes int64) {
	var change tally
	change.Held[spacePool] = bytes - l.held[spacePool]
	l.adjust(l.others(), change)
}

// setHistory replaces the estimates of the history with a sample, in which each resource.KeyPrefix
// stands for bytesEach.
func (l *ledger) setHistory(keyPrefixes []string, bytesEach int64) {
	for _, a := range l.Accounts {
		a.historyBytes = 0
	}
	for _, keyPrefix := range keyPrefixes {
		l.accountOf(keyPrefix).historyBytes += bytesEach
	}
	l.historyBytes = int64(len(keyPrefixes)) * bytesEach
}
