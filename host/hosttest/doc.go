// Package hosttest runs groups of package host inside a test, on an in-memory network and in-memory
// disks with fault injection.
//
//	g := hosttest.Start(t, newConfig) // the function that configures the application's main
//	client := pb.NewExampleClient(g.Client())
//	...
//	g.Crash(g.Leader())
//	g.Advance(10 * time.Minute)
//
// For other topologies, open each member on a Network. Check tests an application's state machine
// without a group.
//
// Members are identified by their host.Config.ID and have the address ID:1. A Network starts no
// goroutines.
package hosttest
