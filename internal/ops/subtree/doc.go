// Package subtree exports, compares, imports, copies, renames and restores the keys under a prefix.
// It works as a client, so the caller's permissions apply. Except for times, reverts, compacted
// revisions and dry runs, it uses only ranges and transactions, and so also works with etcd.
//
// A change has four steps, and only the last one writes keys:
//
//  1. Planning reads the keys at one revision and lists the differences.
//  2. Check has the member predict the outcome of each transaction. A dry run ends here.
//  3. The plan is saved with its values. The history from which an undo has read them may be their
//     only other copy, and even the undo's own writes can cause its compaction.
//  4. Applying writes the changes in as few transactions as the limits allow. Each checks that its
//     keys still have the planned revisions, so a concurrent write is never overwritten.
//
// A plan is atomic only if it fits in one transaction. After an interruption, SavedPlan.Remaining
// yields the rest of it, and needs no history.
//
// An undo never takes back the writes of a Kubernetes API server; see kubernetes.go.
//
// DeleteRange has no plan. It removes the keys that a load test has written.
package subtree
