// Package recovery plans kvorum recover. It inspects the surviving members, the witness and the
// archive, selects the source with the newest data, and describes what may be lost. It writes only
// to fence the witness; restore.Recovery changes the data directory.
package recovery
