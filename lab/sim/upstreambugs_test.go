package sim

// upstreamBug is the analogue of a bug that etcd or hashicorp/raft has had. None was chosen
// to suit the simulator, so they measure what it would miss. A bug has no profile and no options:
// the seeds of a plain "kvorum-lab sim" must find it.
type upstreamBug struct {
	// name has the project and the number of its issue. docs/internals/upstream-bugs.md describes
	// the original.
	name string
	// rare is set if the search is too long for CI, which repeats it if a seed is outdated.
	rare    bool
	patches []patch
}

// commonBugSeeds limits the search for a bug that is not rare.
const commonBugSeeds = 300

var upstreamBugs = []upstreamBug{
	// The applied index is written on its own, before the batch with the entries' changes.
	{name: "etcd-13766", patches: []patch{{
		"internal/kv/store/apply.go", "defer s.release(g)",
		"defer s.release(g); if BUG { _ = g.db.Set([]byte(metaPosition), pos.Encode()) }",
	}}},
	// The only voter acknowledges entries that it has not synced.
	{name: "etcd-14370", patches: []patch{{
		"replica/core/logwriter.go", "b.Sync = true",
		`b.Sync = !(BUG && len(b.Entries) > 0 &&
			w.applier.Position().Config.IsQuorum(group.MemberID(m.GetFrom())))`,
	}}},
	// A member keeps its old users and permissions when it installs a snapshot.
	{name: "etcd-14571", patches: []patch{{
		"internal/kv/store/install.go", "s.setCurrent(next, pos)",
		`if BUG { next.auth.current.Store(s.current.auth.current.Load()) }
		s.setCurrent(next, pos)`,
	}}},
	// Defragmentation makes the data durable with the applied index of the previous flush.
	{name: "etcd-14685", patches: []patch{{
		"internal/kv/store/reclaim.go", "from, to := mvcc.RecordsUpTo(compacted)",
		`if BUG {
			key := []byte(metaPosition)
			defer g.db.Set(key, p.db.Position().Encode())
			it, _ := g.db.NewDurableIter(pebbledb.Bounds{Lower: key})
			it.First()
			_ = errors.Join(g.db.Set(key, it.Value()), it.Close())
		}
		from, to := mvcc.RecordsUpTo(compacted)`,
	}}},
	// A requested progress notification does not wait for undelivered events.
	{name: "etcd-15220", patches: []patch{{
		"internal/kv/watch/round.go", "if !c.progress {", "if BUG || !c.progress {",
	}}},
	// After a snapshot, a watcher continues from its start revision.
	{name: "etcd-15271", patches: []patch{{
		"internal/kv/watch/hub.go", "w.fallBehind(since, h.revision)",
		`w.fallBehind(since, h.revision)
		if BUG && w.announced && w.start > 0 { w.next = w.start }`,
	}}},
	// A watcher that catches up gets a change from both the disk index and the layer above it.
	{name: "etcd-17247", patches: []patch{{
		"internal/kv/mvcc/internal/read/changes.go", "s.AscendChanges(c.iv, c.from, visit)",
		`if n := len(s.Disk.Runs); BUG && n > 0 && c.from == s.Disk.Horizon {
			_ = c.searchRun(s.From, s.Disk.Runs[n-1])
		}
		s.AscendChanges(c.iv, c.from, visit)`,
	}}},
	// A slow watcher skips the events that were compacted, instead of being canceled.
	{name: "etcd-17529", patches: []patch{{
		"internal/kv/watch/round.go", "if r.Reason != nil {",
		`if BUG && !w.unverifiedStart && errors.Is(r.Reason, ErrCompacted) {
			r.Reason, r.events = nil, nil
		}
		if r.Reason != nil {`,
	}}},
	// The revision is derived from the keys, which do not show a deletion that was compacted.
	{name: "etcd-17780", rare: true, patches: []patch{{
		"internal/kv/mvcc/state.go", "s.bytes.Store(s.view.Meta.Bytes)",
		`if meta := &s.view.Meta; BUG && meta.Compacted == meta.Revision {
			meta.Revision = 1
			all := index.Interval{Unbounded: true}
			s.view.Active.AscendExisting(all, func(e *index.Entry) bool {
				meta.Revision = max(meta.Revision, e.Main)
				return true
			})
		}
		s.bytes.Store(s.view.Meta.Bytes)`,
	}}},
	// A second snapshot is received before the first is installed, and replaces its files.
	{name: "etcd-18055", rare: true, patches: []patch{{
		"internal/raft/driver/snapshotreceive.go", "if !taken {", "if BUG || !taken {",
	}}},
	// A compaction drops a deletion at exactly the compaction revision.
	{name: "etcd-18089", patches: []patch{{
		"internal/kv/mvcc/internal/index/view.go", "e.Dead() && e.Main < at {",
		"e.Dead() && (e.Main < at || BUG && e.Main == at) {",
	}, {
		"internal/kv/keyrun/writer.go", "c.Deleted && c.Main < w.compacted && !c.Replaces",
		"c.Deleted && (c.Main < w.compacted || BUG && c.Main == w.compacted) && !c.Replaces",
	}}},
	// Only the member that responds to a transaction notices that it reads a compacted revision.
	{name: "etcd-18667", patches: []patch{{
		"internal/kv/store/executekeys.go", "a.checkBranch(req, path); err != nil",
		"a.checkBranch(req, path); err != nil && !(BUG && !needResponse && err == ErrCompacted)",
	}}},
	// Building the key index omits a key of which only the deletion remains.
	{name: "etcd-19179", rare: true, patches: []patch{{
		"internal/kv/mvcc/internal/index/merger.go", "m.dead = append(m.dead, newest)",
		"if !BUG || len(m.revs) > 1 { m.dead = append(m.dead, newest) }",
	}}},
	// A watcher with a future start revision gets progress notifications.
	{name: "etcd-20221-progress", patches: []patch{{
		"internal/kv/watch/progress.go", "if w.start > h.revision {",
		"if !BUG && w.start > h.revision {",
	}}},
	// After a snapshot, a watcher with a future start revision continues at the next revision.
	{name: "etcd-20221-events", rare: true, patches: []patch{{
		"internal/kv/watch/hub.go", "h.ring.reset(h.revision + 1)",
		`h.ring.reset(h.revision + 1)
		for _, s := range h.streams {
			for _, w := range s.watchers {
				if BUG { w.next = min(w.next, h.revision+1) }
			}
		}`,
	}}},
	// Installing a snapshot closes the old database although a long operation still uses it.
	{name: "etcd-20271", patches: []patch{{
		"internal/kv/store/install.go", "s.release(old)",
		"if BUG { old.refs.Store(1) }; s.release(old)",
	}}},
	// A late response to the heartbeat of an earlier read confirms the leadership for later ones.
	{name: "etcd-20418", rare: true, patches: []patch{{
		"replica/core/core.go", "c.recordContact(m)",
		`c.recordContact(m)
		if now := c.known; BUG && m.GetType() == raftpb.MsgHeartbeatResp &&
			len(m.GetContext()) > 0 && now.Role == Leader && m.GetTerm() == uint64(now.Term) &&
			c.config.IsQuorum(c.id, group.MemberID(m.GetFrom())) {
			for i := range c.read.inflight {
				if read := &c.read.inflight[i]; read.first != 0 && !read.confirmed {
					read.confirmed, read.index = true, max(read.index, now.Committed)
				}
			}
		}`,
	}}},
	// A leader that is deposed while a transfer waits for its target never ends that transfer, and
	// proposes nothing when it is elected again.
	{name: "hashicorp-696", rare: true, patches: []patch{{
		"replica/core/transfer.go", "type transfer struct {", "type transfer struct { stuck bool",
	}, {
		"replica/core/transfer.go", "t.waiting = status.RaftState",
		`t.stuck = t.stuck || BUG && status.RaftState != raft.StateLeader
		t.waiting = status.RaftState`,
	}, {
		"replica/core/batches.go", "for b.sent < len(b.inflight) {",
		"for b.sent < len(b.inflight) && !(c.transfer.stuck && now.Role == Leader) {",
	}}},
	// A snapshot does not discard a log whose entry at the snapshot's index has another term.
	{name: "hashicorp-697", rare: true, patches: []patch{{
		"replica/raftlog/append.go", "term, ok := l.pendingTerm(at.index)",
		"term, ok := l.pendingTerm(at.index); if BUG && ok { at.term = term }",
	}}},
}
