package host

// Changed returns a channel that is closed when this member's state may have changed: after Applied
// has advanced, also because a snapshot has replaced the state (see LastRestore). One notification
// can cover many commands. Get the channel before reading, so that no change is missed:
//
//	for {
//		changed := m.Changed()
//		if err := m.Read(ctx, look); err != nil || found {
//			return err
//		}
//		select {
//		case <-changed:
//		case <-m.Done():
//		case <-ctx.Done():
//		}
//	}
func (m *Member) Changed() <-chan struct{} { return m.changes.Next() }

// LastRestore returns the index of the latest snapshot from another member that replaced this
// member's state, or 0 if there has been none since Open. Apply was not called for the commands
// that such a snapshot covers, so anything derived from them outside the state must be rebuilt.
func (m *Member) LastRestore() Index { return m.changes.LastRestore() }
