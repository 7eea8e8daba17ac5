// Package hoststate is the metadata that package host replicates alongside the application's state:
// the member table, the client sessions, the feature level and the application version, the
// replicated clock, the timers, the latest events, and the checkpoints that detect divergence
// between members.
//
// Every command in the Raft log passes through State.Apply, which executes the host's own commands
// and unwraps those of the application. Applying is deterministic. The package starts no goroutines
// and opens no files.
//
// The state is persisted as key-value records. Package storage writes either all of them to a
// snapshot (State.Each), or the modified ones with each command (State.SetRecorder).
// docs/internals/formats/host.md specifies the commands and the records.
package hoststate
