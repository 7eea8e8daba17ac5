// Package witness manages the tie-breaking witness on a member of the key-value store.
//
// Package witnessctl has the mechanism, which package host shares. This package adapts it to the
// store's member table and to the messages that clients send and receive.
package witness
