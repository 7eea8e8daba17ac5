// Package etcdapply determines whether etcd would apply or reject a request in its WAL.
//
// etcd checks permissions and alarms when it applies an entry, so its WAL also holds rejected
// requests. Its checks differ from Kvorum's, and between its own releases. A Resolver runs the
// checks of the relevant release against the state before the entry. It drops a rejected request,
// and turns an accepted one into a command that the store applies without checks of its own
// (command.Extension.Replayed). The store still evaluates everything that is the same in both
// systems: compares, missing keys and leases, revisions, and changes to users and roles.
//
// The package reads no files and stores no keys, so it works on any source of committed or
// uncommitted entries. docs/internals/formats/etcd-data-directory.md lists the rules.
package etcdapply
