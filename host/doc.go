// Package host runs an application's state machine as a member of a Raft group. It serves the
// application's gRPC services, replication and administration on one port, and keeps all data in
// one directory.
//
//	type sum struct{ n int64 }
//
//	func (c *sum) Apply([]byte) ([]byte, error) {
//		c.n++
//		return strconv.AppendInt(nil, c.n, 10), nil
//	}
//	func (c *sum) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(c.n) }
//	func (c *sum) Restore(r io.Reader) error  { return gob.NewDecoder(r).Decode(&c.n) }
//
//	func main() {
//		cfg := host.Config{State: host.InMemory(&sum{})}
//		cfg.AddFlags(flag.CommandLine)
//		flag.Parse()
//		if err := host.Run(cfg); err != nil {
//			log.Fatal(err)
//		}
//	}
//
// Start the first member of a group with Config.Bootstrap. The others use Config.Join, or wait
// until they are added (Member.Add, kvorum raftadmin add_voter). Member names and addresses are
// replicated, so no member needs a list of its peers. Package hostclient provides a client.
//
// # The port
//
// Config.Address serves gRPC: the application's services, RaftAdmin, the health service
// (quis.RaftLeader and Config.LeaderHealth are SERVING only on the leader), reflection, and the
// hostpb service for member discovery and client sessions. The same port serves Member.Monitoring
// over HTTP/1. Raft traffic uses connections that start with a special prefix. Config.ClientListen
// moves the application's services to a second port.
//
// # Exactly-once commands
//
// hostclient attaches a session number to each RPC, which reaches Propose through the handler's
// context. A command proposed with that context is applied exactly once, no matter how often or on
// which member the RPC is retried, and a retry returns the original result. MaxSessions,
// MaxKeptBytes and MaxOpenCalls limit how long results are kept.
//
// # Indexes
//
// Each command belongs to a Raft log entry, whose index is the same on all members and increases
// with each entry. Member.ProposeIndexed returns the index to the proposer, Indexed passes it to an
// in-memory state, and Batch.Index to an on-disk state. Concurrent commands can share an entry.
// They then have the same index and are applied in the same order on all members.
//
// # Timers and events
//
// Apply can schedule a command for a later time (CommandInfo.Schedule), and publish events that
// handlers stream to their clients (CommandInfo.Publish, Member.Subscribe). Both are replicated
// with the state. An on-disk state has the same methods on Batch.
//
// # Goroutines
//
//	join              sends join requests until the member has a group
//	membership        invites and promotes new members while this member is the leader
//	discovery         finds members that have moved, and commits their addresses
//	divergence        compares this member's results and writes with those of the voters
//	upgrade           raises the group's version while this member is the leader
//	clock             compares the system clock with those of the voters
//	availability      moves leadership and clients away from a member that cannot apply
//	witness           adds and suspends the witness as the number of voters changes
//	watchdog          warns if Apply does not return
//	runLeaderWatch    signals LeaderChanged
//	runAnnounce       records the start in the Raft log
//	runWhileLeader    calls Config.WhileLeader in each term in which this member leads
//	runTimers         proposes the timers that are due while this member is the leader
//	runContactCheck   wakes subscribers if this member has lost its group
//	runShutdown       waits for the replica to stop, then stops everything else
//
// Close stops all of them. The gRPC and HTTP servers have their own goroutines.
package host
