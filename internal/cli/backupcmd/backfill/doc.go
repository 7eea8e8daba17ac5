// Package backfill reads the changes that a cluster has compacted from its archive, for
// "kvorum changes --archive". It replays the archive in a temporary database.
package backfill
