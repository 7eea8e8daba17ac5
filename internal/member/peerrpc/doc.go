// Package peerrpc carries the calls between members that bypass Raft. Each service of a member
// adds its own methods to a Mux. Reports is a ready-made exchange of JSON diagnostics.
//
// Callers are peers that the transport has admitted, so nothing here performs authorization.
package peerrpc
