// Package node wires a member together with its listeners and APIs. Open turns a Config into a
// Node, which opens the listeners, bootstraps or joins a cluster if it has no data, starts the
// member (package member), serves client, peer and monitoring traffic, and shuts down gracefully.
// Every Kvorum member is started here, whether by kvorum serve, etcd or raftexample, or embedded in
// another program. The package also adapts the member to the RaftAdmin service.
//
// A Node owns the sockets, certificates, metrics and traces of one member, and one process can run
// several nodes. Process-wide concerns such as signals, memory and timers belong to package
// daemon, and flag parsing to package config.
//
// # Goroutines
//
//   - runNode waits for a stop request or a failure, and then shuts everything down.
//   - servers.serve runs one goroutine per listener, until servers.close.
//   - startupHandler serves HTTP while the member is starting, until startupHandler.close.
//   - loadProgress reports the progress of loading a long history, and exits before the member
//     serves.
package node
