// Package keys serves the keys of a member: etcd's KV and Watch services, the history of a key,
// prefix quotas, and the queries of the web console. Every method that takes a context authorizes
// its caller. The package has no goroutines.
package keys
