// Package pebbledb is the boundary around Pebble, for the store and for package host.
//
// The Go compiler instantiates about 700 of Pebble's generic functions in every package that uses a
// type from which it can reach one of Pebble's, even through a private field or the signature of a
// private method. That costs two CPU seconds for each package. The types of this package therefore
// hold Pebble's values in empty interfaces, and their methods name none of Pebble's types. Other
// packages keep these handles in their structs, and call Unwrap inside a function body for
// maintenance that needs Pebble's full API. TestPebbleStaysBehindItsBoundary enforces the rule.
//
// A handle is a small value that refers to Pebble's object, and has the same rules for concurrency.
// Writes are not synced: the databases have no write-ahead log, so only a flush makes data durable.
//
// Large reads of keys that never change can bypass the block cache; see TableList and Scanner.
//
// Compactions follow the rule of package disk; see space.go. The package starts no goroutines
// of its own, except for the timer that retries a compaction.
package pebbledb
