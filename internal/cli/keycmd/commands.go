package keycmd

import "github.com/kvorum/kvorum/internal/cli/program"

// Commands are the top-level commands of this group.
var Commands = []program.Command{
	{Name: "get", Section: program.Common, New: NewGetCommand},
	{Name: "put", Section: program.Common, New: NewPutCommand},
	{Name: "del", Section: program.Common, New: NewDelCommand},
	{Name: "txn", Section: program.Common, New: NewTxnCommand},
	{Name: "watch", Section: program.Common, New: NewWatchCommand},
	{Name: "history", Section: program.Keys, New: NewHistoryCommand},
	{Name: "diff", Section: program.Keys, New: NewDiffCommand},
	{Name: "undo", Section: program.Keys, New: NewUndoCommand},
	{Name: "changes", Section: program.Keys, New: NewChangesCommand},
	{Name: "subtree", Section: program.Keys, New: NewSubtreeCommand},
	{Name: "quota", Section: program.Keys, New: NewQuotaCommand},
	{Name: "du", Section: program.Keys, New: NewDuCommand},
}
