// Package serializable checks the simulator's histories across keys.
//
//   - [Revisions]: the revision is a logical clock. Every write has a unique revision, later writes
//     have higher ones, and no client sees it decrease.
//   - [Snapshots]: a read of one or many keys at revision R, even a stale read, returns exactly the
//     state at R.
//   - [Acknowledged]: every acknowledged write is in the final state, unless a later write replaced
//     it.
//
// Together with history.Linearizable, which works per key, they establish strict serializability
// for single-key writes and reads of any number of keys. [All] runs these checks but the last.
//
// The histories are small: each write changes one key, and a check may scan the whole history for
// each read. The checker of "kvorum hammer" instead handles millions of operations on numbered
// keys, with multi-key writes and watch events.
package serializable
