// Package level is the table of feature levels. Code compares the cluster's level with the constant
// of its feature. Below that level, a member logs, stores and sends only what the earlier releases
// understand. A released constant never changes, because old logs must replay with the same result.
//
// "make generate" generates the table in docs/operations/upgrades.md from the comments in level.go.
package level
