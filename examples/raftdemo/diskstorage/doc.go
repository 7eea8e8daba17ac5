// Command diskstorage is raft-demo's replicated storage on disk: records with numbers as
// their keys. It speaks the protocol of kvstore.
//
// storage.go is the state machine, on top of package records. file.go keeps the file of
// the original beside it, where the record of key k begins at k times the size of one: a
// goroutine copies there what has changed.
package main
