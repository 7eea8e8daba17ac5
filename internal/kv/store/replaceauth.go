package store

import (
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// ReplaceAuth replaces the users, the roles and the authentication state of a database that is
// being restored. It drops the sign-outs, because no stream outlives a restore. ResetAsNewCluster
// must follow, and makes the change durable.
func (s *Store) ReplaceAuth(t auth.Table) error {
	state, err := auth.Load(t.Records)
	if err != nil {
		return fmt.Errorf("failed to replace the users and roles: %w", err)
	}
	g, err := s.acquireOpen()
	if err != nil {
		return err
	}
	defer s.release(g)
	batch := g.db.NewBatch()
	defer batch.Close()
	w := g.state.Begin(batch)
	if err := batch.DeleteRange([]byte(auth.RecordPrefix), []byte(auth.RecordEnd)); err != nil {
		return errors.Join(err, w.Abort())
	}
	err = t.Records(func(key, value []byte) error {
		// Members that were restored with different users must not form a cluster.
		w.Roll(key, value)
		return batch.Set(key, value)
	})
	if err != nil {
		return errors.Join(err, w.Abort())
	}
	g.auth.current.Store(state)
	return w.Commit()
}
