// Package failover repeatedly disrupts the leader among several kvorum elector instances. The
// leader gets SIGTERM or SIGKILL, is frozen or partitioned for longer than its TTL and then
// resumed, or has its clock stopped or moved forward.
//
// The leader's worker program takes a file lock to detect other workers, and works only if the
// fencing guard accepts its token. Two workers may run at once only while the old leader is frozen
// or its clock is stopped, and the guard must then reject the old worker.
//
//	go test . -v -timeout 120m -args -cycles=1000 -clocks -bounds
//
// Without flags, each fault that does not involve a clock runs once. With -clocks, the files in
// testdata/clock are built into kvorum. They intercept the system clocks and are controlled by
// signals.
package failover
