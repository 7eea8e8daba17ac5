package history_test

import (
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/raft/historyfile"
)

func init() { history.ReadStopped = historyfile.ReadStopped }
