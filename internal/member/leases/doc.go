// Package leases serves etcd's Lease service, and the lease queries of the web console. Every
// method that takes a context authorizes its caller. A Service runs the member's lessor, which has
// the timers, and connects it to the engine and to the peer port.
package leases
