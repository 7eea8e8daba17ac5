// Package subtree exports, imports, copies and renames the keys under a prefix. It uses only ranges
// and transactions, so it also works with etcd, and the caller's permissions apply.
//
// A change has two phases. Planning reads the keys at one revision and lists the differences, which
// is also the dry run. Applying writes them in as few transactions as the limits allow. Each
// transaction checks that its keys still have the planned revisions, so a concurrent write is never
// overwritten. A plan is atomic only if it fits in one transaction. A larger plan is checked
// against the quotas, the permissions and the request limits before its first write.
//
// DeleteRange has no plan. It removes the keys that a load test has written.
package subtree
