// Package rpcext has the metadata and the fields with which Kvorum's commands and members extend
// etcd's RPCs. Those that the public client uses are in its own packages.
package rpcext
