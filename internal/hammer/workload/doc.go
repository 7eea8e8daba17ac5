// Package workload generates the keys, values and requests that "kvorum hammer" sends to a store
// with the etcd API. With Config.Verify, it also records every response, watches the same keys and
// probes lease expiry, to build a history for package checker.
//
// Each run uses a unique key prefix, so it starts with no existing keys and touches no other data.
// Clean deletes the keys.
//
// A client's requests and values are derived from the seed and the client's number. Its records are
// owned by its goroutine until the load ends. Each watcher and each lease probe has its own
// goroutine, and Finish waits for them.
package workload
