package auth

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// The auth state is stored in these records:
//
//	mauth          enabled (1 byte, 0 or 1) | auth revision (8 bytes, big-endian)
//	mauth/r/NAME   a role, as an authpb.Role
//	mauth/s        the digests of signed-out tokens, oldest first; from level.SignOuts
//	mauth/u/NAME   a user, as an authpb.User with the bcrypt hash of the password
//
// A database without any of them has the auth state of a new cluster.
const (
	// The keys of all auth records are in the range [RecordPrefix, RecordEnd).
	RecordPrefix = "mauth"
	RecordEnd    = "mauth0"
	// SignOutKey must not exist below level.SignOuts, because older releases reject it.
	SignOutKey = RecordPrefix + "/s"

	rolePrefix = RecordPrefix + "/r/"
	userPrefix = RecordPrefix + "/u/"

	headerBytes = 9
)

// Records calls set for each changed record and remove for each deleted one, in a deterministic
// order.
func (w *Writer) Records(set func(key, value []byte) error, remove func(key []byte) error) error {
	if !w.private {
		return nil
	}
	head := make([]byte, 1, headerBytes)
	if w.state.enabled {
		head[0] = 1
	}
	if err := set([]byte(RecordPrefix), binary.BigEndian.AppendUint64(head,
		w.state.revision)); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(w.roles)) {
		if err := record(rolePrefix+name, w.state.roles[name], set, remove); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.users)) {
		if err := record(userPrefix+name, w.state.users[name], set, remove); err != nil {
			return err
		}
	}
	if w.signOutsChanged {
		return set([]byte(SignOutKey), w.state.signOuts.record)
	}
	return nil
}

func record[M any, P interface {
	*M
	proto.Message
}](key string, m P, set func(key, value []byte) error, remove func(key []byte) error) error {
	if m == nil {
		return remove([]byte(key))
	}
	b, err := wire.MarshalLax(m) // a role name from etcd may not be valid UTF-8
	if err != nil {
		return fmt.Errorf("failed to encode %q: %w", key, err)
	}
	return set([]byte(key), b)
}

// Load builds a State from its records. each must call visit once for every record. Load does not
// retain the byte slices.
func Load(each func(visit func(key, value []byte) error) error) (*State, error) {
	s := Empty()
	err := each(func(key, value []byte) error { return s.load(string(key), value) })
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (s *State) load(key string, value []byte) error {
	if key == RecordPrefix {
		if len(value) != headerBytes || value[0] > 1 {
			return fmt.Errorf("%w: header has %d bytes", ErrMalformed, len(value))
		}
		s.enabled, s.revision = value[0] == 1, binary.BigEndian.Uint64(value[1:])
		return nil
	}
	if key == SignOutKey && len(value)%digestBytes == 0 {
		s.signOuts = newSignOuts(slices.Clone(value))
		return nil
	}
	if name, ok := strings.CutPrefix(key, rolePrefix); ok {
		r := &authpb.Role{}
		if err := wire.UnmarshalLax(value, r); err != nil || string(r.Name) != name {
			return fmt.Errorf("%w: role %q", ErrMalformed, name)
		}
		s.roles[name] = r
		return nil
	}
	if name, ok := strings.CutPrefix(key, userPrefix); ok {
		u := &authpb.User{}
		if err := wire.UnmarshalLax(value, u); err != nil || string(u.Name) != name ||
			!slices.IsSorted(u.Roles) {
			return fmt.Errorf("%w: user %q", ErrMalformed, name)
		}
		s.users[name] = u
		return nil
	}
	return fmt.Errorf("%w: key %q", ErrMalformed, key)
}
