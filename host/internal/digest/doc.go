// Package digest has the hash functions with which members compare commands and their effects. The
// hashes are stored and replicated, so the functions must not change; see
// docs/internals/formats/host.md.
package digest
