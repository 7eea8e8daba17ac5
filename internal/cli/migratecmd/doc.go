// Package migratecmd has the commands that migrate from etcd and roll back to it.
//
// "kvorum migrate check" and "kvorum migrate status" observe a rolling migration from etcd. Both
// use only the client API and read-only access to files, so they can run against production. The
// migration itself is performed by the members.
//
// The checks are in package migration. Whatever could not be examined is Unchecked, never OK.
package migratecmd
