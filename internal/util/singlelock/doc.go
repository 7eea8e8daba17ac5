// Package singlelock lets Kvorum's own commands tell package session that a session serves a single
// lock or election, and is closed as soon as the command stops waiting for it or holding it.
//
// Closing revokes the lease, which settles every request. Such a session therefore needs no staging
// lease, and creates its key with one write, as etcdctl does. The mark travels in a context so that
// it stays out of the public API.
package singlelock
