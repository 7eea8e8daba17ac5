package watch

import "strings"

// revisionReader identifies the reads by which a cache learns the revision that it must wait for:
// they come from the connection of its watch, and name the prefix that it watches.
type revisionReader struct {
	connection any
	// prefix lacks a trailing slash, which Kubernetes has in the watch but not in the read.
	prefix string
}

func (w *watcher) revisionReader() revisionReader {
	return revisionReader{w.stream.Connection, strings.TrimSuffix(w.interval.start, "/")}
}

// followReads makes RevisionRead notify w, if w can belong to a cache. The caller holds the hub's
// mutex.
func (h *Hub) followReads(w *watcher) {
	isCache := w.notify && !w.singleKey && w.stream.Connection != nil
	if !isCache || h.opts.NoEarlyProgress {
		return
	}
	// Of several equal watchers, only the last one is kept, which bounds the cost of a read. The
	// others still get a response to each request.
	h.revisionReaders[w.revisionReader()] = w
	h.hasRevisionReaders.Store(true)
}

// stopFollowingReads reverses followReads. The caller holds the hub's mutex.
func (h *Hub) stopFollowingReads(w *watcher) {
	reader := w.revisionReader()
	if h.revisionReaders[reader] == w {
		delete(h.revisionReaders, reader)
		h.hasRevisionReaders.Store(len(h.revisionReaders) > 0)
	}
}

// RevisionRead reports that a linearizable read of key has returned the revision to a client. If
// that client watches the key as a prefix, and has requested progress before, the read counts as
// another request. A cache would send that request next, but waits up to 100 ms between two.
func (h *Hub) RevisionRead(connection any, key []byte, revision int64) {
	if !h.hasRevisionReaders.Load() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	w := h.revisionReaders[revisionReader{connection, strings.TrimSuffix(string(key), "/")}]
	switch {
	case w == nil:
	case h.revision < revision:
		// The store publishes a revision just before it reports it to the hub. etcd's cache package
		// discards a notification that is one revision ahead, so an older one could stall it.
	case w.stream.progressRevision >= revision || h.hasDeliveredNewest(w):
		// The client has the revision, or is about to receive it.
	case len(w.stream.control) >= maxControl:
		// Reads get no backpressure from the stream, so notifications would pile up.
	default:
		w.stream.progressLocked()
	}
}
