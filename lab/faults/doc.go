// Package faults runs a cluster of real processes for fault injection: Kvorum, or any program
// that accepts etcd's flags. On Linux, as root, each member gets its own network namespace, whose
// packets pass through a simulated switch, and a disk that can be made to fail. Members can also be
// frozen with a cgroup. Clients connect through loopback proxies, which the faults do not affect.
// If a facility is unavailable, Can reports why, and the others still work.
//
// There are three goroutines per client connection and one per proxy. Close stops all of them and
// removes everything that the lab created. RemoveStale removes what a killed process left behind.
//
// # Disks
//
// A [Disk] can be made slow, stalled, full or unable to sync; its operations pass through this
// process by way of FUSE. A [Volume] is a separate file system whose power can be cut, which loses
// unsynced data.
//
// Both require root or the FUSE mount helper. A Disk's goroutines exit on Close. This process must
// not access a Disk's directory itself, or start a program in it, because it would deadlock waiting
// for its own FUSE server.
//
// # Network
//
// [Hosts] gives each process its own network namespace. A [Switch] connects them, and can delay,
// drop, duplicate and reorder their packets.
//
// Both require root. They do not use the machine's own network, so a host can be reached only by
// dialing from within its namespace. Close removes everything. Namespaces left behind by a killed
// process are removed by the next one.
package faults
