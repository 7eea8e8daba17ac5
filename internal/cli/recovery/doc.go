// Package recovery implements the read-only part of kvorum recover. It inspects the surviving
// members and the archive, selects the source with the newest data, and describes what may be lost.
// restore.Recovery changes the data directory.
package recovery
