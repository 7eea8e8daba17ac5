package watch

// revisionReader identifies the reads by which a cache learns the revision that it must wait for:
// they come from the connection of its watch, and name the parent of the prefix that it watches.
type revisionReader struct {
	connection any
	prefix     string
}

func (w *watcher) revisionReader() revisionReader {
	return revisionReader{w.stream.Connection, w.interval.start}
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
// that client watches the keys below key + "/", and has requested progress before, the read counts
// as another request. Kubernetes would send that request next, but waits up to 100 ms between two.
func (h *Hub) RevisionRead(connection any, key []byte, revision int64) {
	if !h.hasRevisionReaders.Load() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	// etcd's cache package reads exactly the prefix that it watches, and must not match. With
	// concurrent reads, it would receive consecutive revisions, and discard the last one.
	w := h.revisionReaders[revisionReader{connection, string(key) + "/"}]
	switch {
	case w == nil:
	case h.revision < revision:
		// The store publishes a revision just before it reports it to the hub. An older revision
		// would not end the client's wait.
	case w.stream.progressRevision >= revision || h.hasDeliveredNewest(w):
		// The client has the revision, or is about to receive it.
	case len(w.stream.control) >= maxControl:
		// Reads get no backpressure from the stream, so notifications would pile up.
	default:
		w.stream.progressLocked()
	}
}
