// Package witnessctl manages the witness of a running group, for the key-value server and for
// package host. The witness protocol itself is in package core.
//
// A group replicates a Setting, which names the location of its witness. While the Setting has a
// location, the Controller keeps a witness in the Raft configuration whenever the group has two or
// four voters. With any other number the witness would not help, and its loss would matter, so it
// is suspended. Every witness has a new ID and a new record, which is created and read by all
// members before the witness is added. A witness whose record is lost is never replaced
// automatically.
//
// Controller.Run is the only long-lived goroutine; its caller starts it and waits for it.
package witnessctl
