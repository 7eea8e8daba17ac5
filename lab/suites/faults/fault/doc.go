// Package fault kills members of a real cluster under write load and checks that no acknowledged
// write is lost.
//
// A cycle waits for a number of acknowledged writes, kills one, two or all members with SIGKILL,
// restarts them, waits until every member is serving, and verifies the data. Kills are triggered by
// acknowledgment counts, and recovery is detected with health checks and status requests. Nothing
// waits for a fixed time.
//
// Each writer is a goroutine that is pinned to one member and writes its own keys. Every key is put
// once, and some are deleted later. A ledger records what is known about each key. After an error
// the outcome is unknown, never failed: the key may or may not exist, but if it exists it must have
// the value that was written.
//
// The other tests are:
//
//   - TestLaggingMember writes while one member is down until that member needs a snapshot to catch
//     up, then compares all members byte for byte.
//   - TestLeaderKills repeatedly kills the leader and measures how long clients wait.
//   - TestFailover restarts proxies between the members, which must cause no election, and kills
//     the leader, which must fail no request at the survivors.
//   - TestPartition partitions members that run in separate network namespaces, and TestBadNetwork
//     delays and drops their packets. See docs/internals/testing.md for the requirements and time
//     limits.
//   - TestManyLeases and TestRetriesDoNotAmplify slow down links and disks. TestMemoryBudget kills
//     members that fill their memory budget. They run only with -heavy.
//   - TestWitness injects faults into two members and their witness.
//   - TestGrowAndShrink changes the membership while clients write.
//   - TestFailedLockLeavesNoKey interrupts a Lock request with a loss of quorum.
//
// To run the tests:
//
//	go test . -v -args -cycles=200 -seed=7        # against Kvorum
//	go test . -v -args -subject=etcd -cycles=20   # against etcd, to validate the test
package fault
