// Package tlsconfig builds all of Kvorum's TLS configurations: for client and peer listeners, for
// connections between members, and for the command-line client. No other product code creates a
// tls.Config, and a test enforces that.
//
// It loads the certificates, keys, CAs and revocation lists named in Options before the first
// connection, so that mistakes are reported at startup. It reloads them when the files change, so
// certificate rotation needs no restart. If a changed certificate cannot be read, the last valid
// one stays in use and a warning is logged. If a revocation list cannot be read, handshakes wait
// briefly for a rewrite to finish, and are then rejected.
//
// Every check of the remote certificate (CA, revocation, name, address) is part of the
// configuration and runs during the handshake, so no listener can omit one. SharedLists adds
// revocation lists from other members, and closes the open connections of a revoked certificate.
//
// An entry of a list names an issuer and a serial number, or a key; see KeySerial. Of a CA's
// statements about an entry, the latest holds, so a CA can withdraw its own revocation, and only
// that, with the reason RemoveFromCRL.
//
// The package starts no goroutines. Handshakes are performed by internal/api/portmux, and
// internal/node decides which addresses use TLS.
package tlsconfig
