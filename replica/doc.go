// Package replica replicates a state machine across a group of members using Raft. Implement
// [MemoryState] or [DurableStateMachine], open a [Member] on each host, and call [Member.Propose].
// An acknowledged command is durable on a majority of members. After [Member.Read], reading the
// local state of any member is linearizable.
//
//	t := transport.NewGRPC(transport.Config{
//		Self: 1, Cluster: 7, Listeners: []net.Listener{l}, Logger: logger,
//	})
//	t.SetPeer(2, []string{"http://10.0.0.2:7000"}) // and likewise for member 3
//	voters := []replica.MemberID{1, 2, 3}
//	state, err := replica.InMemory(vfs.Default, "state", voters, &counter{})
//	m, err := replica.Open(replica.Config{
//		ID: 1, Cluster: 7, Dir: "log", Create: true, StateMachine: state, Transport: t,
//	})
//	result, err := m.Propose(ctx, []byte("add 5"))
//
// # Errors
//
// Errors from Propose fall into three classes:
//
//   - Rejected: the command was not applied and never will be. These are ErrNoLeader, ErrNotSent,
//     ErrOverloaded, ErrTooLarge, and ErrStopped if it does not also match ErrUnknown.
//   - Unknown: the error matches ErrUnknown. The command may have been applied or may still be.
//   - Fatal: the member has stopped. See [Member.Err].
//
// # Witness
//
// A witness lets two members, or two sites with two members each, survive the loss of either half.
// It is a voter that stores one small record in a [WitnessStore] instead of a log, and the record
// is written only during faults. Set Config.Witness on every member, call [CreateWitness] once, and
// add the witness with [Member.Reconfigure]. While one of two members is down, new commands are
// durable on one disk only; [Member.Witness] reports that.
//
// # Goroutines
//
// A Member runs these goroutines until it is closed or one of them fails:
//
//   - runLoop steps Raft in response to messages, requests and ticks.
//   - runLogWriter appends to the log and syncs it.
//   - runApplier applies committed entries.
//   - runFlush, started on demand, flushes the state machine.
//   - runSave, started on demand, saves the history or a copy of the witness's record.
//   - runShutdown waits for the others to exit and releases the member's resources.
//
// Each call on a witness's store has a goroutine that Close cancels but does not wait for.
//
// Their logic lives in internal/raft/driver, which the simulator also uses. The transport's own
// goroutines deliver messages to the loop's inbox. All callers in a batch wait on one shared
// channel, so completing a batch takes a single channel operation regardless of its size.
package replica
