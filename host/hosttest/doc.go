// Package hosttest runs groups of package host inside a test, on an in-memory network and in-memory
// disks with fault injection.
//
//	network := hosttest.NewNetwork()
//	m, err := host.Open(network.Config("a", host.Config{
//		Bootstrap: true, State: host.InMemory(&counter{}),
//	}))
//	...
//	network.Cut("a", "b")
//
// Check tests an application's state machine without a group.
//
// Members are identified by their host.Config.ID and have the address ID:1. A Network starts no
// goroutines.
package hosttest
