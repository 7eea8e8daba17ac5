// Package witness lets a member of the key-value store use a tie-breaking witness. It opens the
// witness's record, serves the requests that change it, and fences it for --force-new-cluster. One
// goroutine adds and suspends the witness as the number of voters changes.
//
// # Attachment
//
// Attach, or Following in a logical cluster, replaces the controller of members.Service with one
// that can reach a record, and reports to package monitor.
//
// Elsewhere: package replica/core counts the witness's vote, because it decides about quorums.
// Package witnessctl has the controller, which package host shares, and which also pings the voters
// before every membership change. The setting is replicated state in package store. Package
// recovery reads the record offline.
package witness
