// Package provision implements "kvorum init". It maintains a directory with the certificates and
// the configuration of a cluster, and uses the network only in Installation.Check.
//
//	cluster.json             the inventory: members, clients, settings and root's initial password
//	ca.crt, ca.key           the CA of the client port
//	peer-ca.crt, peer-ca.key the CA of the peer port
//	next-*.crt, .key         their successors during a rotation
//	before-ca-rotation/      the certificates and keys that the latest rotation has replaced
//	certificates.json        the ledger of issued and revoked certificates
//	revoked.crl              a revocation list from each CA, derived from the ledger
//	archive.key              the encryption keys of the continuous backup
//	admin.env                the administrator's endpoints and credentials
//	clients/NAME.crt, .key   a client certificate, whose common name is the user
//	NAME/                    a member's files for /etc/kvorum, and install.sh
//
// A run validates the request, saves the inventory, and then writes each file atomically, so
// repeating an interrupted command completes it. A renewal keeps the private keys, and so changes
// one file of each pair. Only a revocation and a CA rotation replace them.
//
// Invariants:
//
//   - A certificate is in the ledger before its file is replaced or deleted.
//   - No archive key is ever removed, and a revocation only together with a record of that.
//   - No key that is revoked gets another certificate.
package provision
