// Package pki implements --shared-crl-file. It spreads certificate revocation lists (CRLs) between
// the machines of a cluster, so that a list that was installed on one applies on all.
//
// A member posts its lists to Path on a peer port, and the response has the lists of that peer. A
// list takes effect only if a trusted CA, or an intermediate CA below one, has signed it. The
// exchange does not depend on the Raft log: the lists must also reach a machine without a quorum or
// without data, and must outlast the restore of an earlier state. The leader only copies them to
// the replicated state, so that backups have them.
//
// A member exchanges its lists with a peer:
//
//   - Before it opens its ports, so that it does not admit a client that was revoked while it was
//     down.
//   - Whenever its lists or its CAs have changed, until the peer has responded.
//   - Once a minute, which covers a peer that has been replaced or reconfigured.
//
// A revocation never costs the root's quorum. The peer port admits a running voter with a revoked
// certificate until a majority of the voters works without it. The client ports make no exception.
// With --peer-crl-file alone, the messages have no lists, and only serve that protection.
//
// The adopted lists and the peers' URLs are stored in the data directory.
//
// # Goroutines
//
//	run          one per Exchange; exits on Close
//	runBackup    likewise
//	exchangeWith at most one per peer URL; exits after bootstrap.ProbeTimeout, or on Close
//
// # Attachment
//
// Package node calls Load with its TLS options and Revocations.Start before it opens a port. It
// then passes Exchanging to member.Open, which adds Path to the peer port.
//
// Elsewhere: package tlsconfig checks the lists in each handshake, also for package host. Package
// store holds the replicated copy, because every member must apply it. "kvorum init" issues
// certificates and lists offline, in package provision.
package pki
