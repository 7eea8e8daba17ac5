package shares

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// The stored objects do not show which resource has grown: the newest may only replace deleted
// ones. Each member therefore keeps its ledger in a file. The file is only a hint. Without it, a
// flood is found again after it has taken floodPercent.

const (
	fileName = datadir.SharesFile
	// The ledger is saved once its changes add up to 1/unsavedFraction of a pool.
	unsavedFraction = 500
)

// savedLedger is the content of the file.
type savedLedger struct {
	Prefixes prefixes `json:"prefixes"`
	// IsComplete is Guard.isComplete.
	IsComplete bool    `json:"complete"`
	Ledger     *ledger `json:"ledger"`
}

// Open reads the saved ledger. It must be called once, before the store applies an entry.
func (g *Guard) Open() {
	defer g.setCapacity()
	saved, err := g.readFile()
	if diskerr.IsAbsent(err) {
		return
	}
	if err != nil {
		g.Logger.Warn("failed to read the growth of the Kubernetes resources; measuring it again",
			"path", g.filePath(), "error", err)
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.prefixes.Store(&saved.Prefixes)
	g.ledger, g.replayedUpTo = saved.Ledger, saved.Ledger.Revision
	g.isComplete, g.hasGap = saved.IsComplete, saved.IsComplete
	g.leasedBytes.Store(g.ledger.held[memoryPool])
}

// filePath is below "member" in etcd's layout, whose tools expect nothing else in the directory.
func (g *Guard) filePath() string { return g.FS.PathJoin(datadir.Home(g.FS, g.DataDir), fileName) }

func (g *Guard) readFile() (savedLedger, error) {
	file, err := g.FS.Open(g.filePath())
	if err != nil {
		return savedLedger{}, err
	}
	defer file.Close()
	return decodeLedger(file)
}

var errMalformed = errors.New("an account is missing or invalid")

func decodeLedger(from io.Reader) (saved savedLedger, _ error) {
	if err := json.NewDecoder(from).Decode(&saved); err != nil {
		return saved, err
	}
	l := saved.Ledger
	if l == nil || l.others() == nil {
		return saved, errMalformed
	}
	const maxGrowthBytes = 1 << 44 // the sum of all accounts must not overflow
	for _, a := range l.Accounts {
		for p := range pools {
			if a == nil || a.Growth[p] < 0 || a.Growth[p] > maxGrowthBytes {
				return saved, errMalformed
			}
			l.held[p] += a.Held[p]
			l.growth[p] += a.Growth[p]
		}
	}
	return saved, nil
}

// save writes the file if the ledger has changed significantly, or at all if isLast is set.
func (g *Guard) save(isLast bool) {
	g.saving.Lock()
	defer g.saving.Unlock()
	saved, isDue := g.copyLedger(isLast)
	if !isDue {
		return
	}
	data, err := json.Marshal(saved)
	if err == nil {
		err = disk.Replace(g.FS, g.filePath(), bytes.NewReader(data))
	}
	if err != nil { // the next significant change retries
		g.Logger.Warn("failed to save the growth of the Kubernetes resources", "error", err)
	}
}

func (g *Guard) copyLedger(isLast bool) (_ savedLedger, isDue bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	isDue = g.needsSave
	for p, sizeBytes := range g.ledger.unsaved {
		capacity := g.ledger.Capacity[p]
		isSignificant := isLast || sizeBytes >= capacity/unsavedFraction
		isDue = isDue || (capacity > 0 && sizeBytes > 0 && isSignificant)
	}
	if !isDue {
		return savedLedger{}, false
	}
	g.needsSave, g.ledger.unsaved = false, [pools]int64{}
	return savedLedger{*g.prefixes.Load(), g.isComplete, new(g.ledger.clone())}, true
}
