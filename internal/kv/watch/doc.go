// Package watch delivers key changes to watchers. Events are delivered in order and exactly once,
// all events of a revision are delivered together, and no event is delivered before a read can
// observe it.
//
// A Hub is the store's Observer. It receives every change as it is applied and keeps the recent
// ones in a ring buffer. A Stream belongs to one client and has any number of watchers. A watcher
// is in one of two states, which etcd calls synced and unsynced:
//
//	current   Hub.Applied adds a delivery to the stream's queue for each revision
//	          that concerns the watcher. Stream.Next makes one response of each, in
//	          revision order. Many programs read only the first event of a response.
//
//	behind    The watcher started in the past, a snapshot was installed, or the queue
//	          overflowed. It records only the next revision that it needs. Stream.Next
//	          finds its changes in the store's index, and merges them into large
//	          responses until the watcher is current.
//
// In both states, the cost of a watcher follows the events that it receives. They come from the
// ring or else from the store, and each is encoded once for all watchers that need it at about the
// same time. A slow client keeps no events in memory and delays no other client. If the events that
// it has missed were compacted, it receives a compaction error (invariant R17).
//
// # Goroutines
//
// The package starts no goroutines. The apply goroutine calls Applied and Installed. The client's
// goroutines call the methods of a Stream, and Wake signals when to call Next. A single goroutine
// may also make all calls, as in the simulator. One mutex guards the hub and its streams. History
// is read from the store without holding it.
package watch
