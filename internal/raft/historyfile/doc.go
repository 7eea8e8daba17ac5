// Package historyfile reads the history of a Raft log from its directory. It is apart from package
// history, which clients use without linking the log.
package historyfile
