package store

// SmallRangeBytes calls mvcc.State.SmallRangeBytes. It does not wait for an index that is being
// built; ok is false instead.
func (s *Store) SmallRangeBytes(key, end []byte, maxBytes int64) (size int64, ok bool) {
	g, err := s.acquireDatabase()
	if err != nil {
		return 0, false
	}
	defer s.release(g)
	if g.unloaded.Load() != nil {
		return 0, false
	}
	return g.state.SmallRangeBytes(key, end, maxBytes)
}
