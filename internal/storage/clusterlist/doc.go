// Package clusterlist has the part of the catalog's format that a client needs to tell which
// logical clusters a snapshot lists. Package logical owns the catalog, and its Entry is the full
// record.
package clusterlist
