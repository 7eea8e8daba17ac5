package health

// CompactionRisk must follow every advice to compact. Without an archive, the history is the only
// copy of deleted and overwritten values, and a snapshot includes that history. The text has no
// command, because one without the caller's flags could save another cluster.
const CompactionRisk = "a compaction discards the old values that an undo needs, so first save " +
	"a snapshot unless there is an archive"

// OrCompact ends a remedy that has named the way that discards nothing.
const OrCompact = "or delete keys and compact the history (" + CompactionRisk + ")"
