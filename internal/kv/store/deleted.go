package store

import "github.com/kvorum/kvorum/internal/kv/mvcc"

// Deleted finds recently deleted keys; see mvcc.State.Deleted.
func (s *Store) Deleted(q mvcc.DeletedRequest) (_ mvcc.DeletedKeys, err error) {
	g, err := s.acquireOpen()
	if err != nil {
		return mvcc.DeletedKeys{}, err
	}
	defer s.endRead(g, &err)
	return g.state.Deleted(q)
}
