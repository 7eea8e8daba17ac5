package host

import (
	"flag"
	"fmt"

	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// memoryLimits are the sizes that follow from Config.MemoryBudgetBytes. Zero fields select the
// defaults.
type memoryLimits struct {
	// queueBytes limits each of the replica's queues, and the send queue of each peer.
	queueBytes    int64
	snapshotSends int
	// cacheBytes is the size of the block cache of an on-disk state. It includes the memtables.
	cacheBytes, memTableBytes int64
}

func (c *Config) memoryLimits() memoryLimits {
	if c.MemoryBudgetBytes == 0 {
		return memoryLimits{}
	}
	l := sizing.LimitsFor(c.MemoryBudgetBytes, 0)
	return memoryLimits{
		queueBytes: l.QueueBytes, snapshotSends: l.SnapshotSends,
		// Two databases are open while a snapshot is installed.
		cacheBytes: l.UsableBytes / 4, memTableBytes: min(l.UsableBytes/16, storage.MemTableBytes),
	}
}

// budgetedCommands is how many commands of the maximum size must fit into the memory budget,
// because a command is copied several times on its way to the log.
const budgetedCommands = 32

func (c *Config) validateBudget() error {
	if err := sizing.Check(c.MemoryBudgetBytes, c.commandBytes()); err != nil {
		return fmt.Errorf("--memory-budget: %w", err)
	}
	return nil
}

func (c *Config) addBudgetFlag(fs *flag.FlagSet) {
	fs.Func("memory-budget", "memory for replication and for the caches of an on-disk state, as a "+
		"`size` such as 256MiB; at least 64MiB", func(text string) (err error) {
		c.MemoryBudgetBytes, err = budget.ParseSize(text)
		return err
	})
}
