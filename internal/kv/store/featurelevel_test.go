package store

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

// upgradeTo returns the command that raises the feature level of s.
func upgradeTo(s *Store, level uint64) []byte {
	return command.EncodeUpgrade(command.Upgrade{
		Level: level, ConfigIndex: s.MemberTable().ConfigIndex,
	})
}

func TestFeatureLevelRises(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	enableAuth(t, s)
	stale := command.EncodeUpgrade(command.Upgrade{Level: 1, ConfigIndex: 99})
	if err := apply(t, s, stale)[0].Err; !errors.Is(err, ErrMembershipChanged) ||
		s.FeatureLevel() != 0 {
		t.Fatalf("with an outdated membership: %v, level %d", err, s.FeatureLevel())
	}
	mustApply(t, s, upgradeTo(s, 1))
	hash := s.Hash()
	mustApply(t, s, upgradeTo(s, 1), stale)
	if s.FeatureLevel() != 1 || s.Hash() != hash {
		t.Errorf("after a repeated upgrade: level %d, hash %x, want 1, %x", s.FeatureLevel(),
			s.Hash(), hash)
	}
}

func TestUnsupportedFeatureLevelStopsTheMember(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	pos := s.Position()
	pos.Index++
	entry := group.Entry{Index: pos.Index, Commands: commands(t, put("k", "v"))}
	entry.Commands = append(entry.Commands, upgradeTo(s, level.Max+1))
	if err := s.Apply([]group.Entry{entry}, pos); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("got %v, want ErrNewerFormat", err)
	}
	// The put is in the key index, but was never written. Reads run until the member has stopped.
	req := &pb.RangeRequest{Key: []byte("k"), CountOnly: true}
	if resp, err := s.Range(t.Context(), req); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("a read of half an entry returned %v, %v", resp, err)
	}
	if err := s.Failure(); err != nil {
		t.Errorf("the store requests a repair, which cannot help: %v", err)
	}
}

// TestFeatureLevelLocksOutOlderReleases checks the two bytes that release 8451e20 requires to be 1:
// the format of the database and the version of a batch.
func TestFeatureLevelLocksOutOlderReleases(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	for level, c := range [][]byte{commands(t, put("k", "v"))[0], upgradeTo(s, 1)} {
		data := group.Batch{Commands: [][]byte{c}}.Encode()
		batch, err := group.DecodeBatch(data)
		if err != nil {
			t.Fatal(err)
		}
		mustApply(t, s, batch.Commands[0])
		format, closer, err := s.current.db.Get([]byte(metaFormat))
		if err != nil {
			t.Fatal(err)
		}
		if old := level == 0; (format[0] == 1) != old || (data[0] == 1) != old {
			t.Errorf("level %d: format %d, batch version %d", level, format[0], data[0])
		}
		_ = closer.Close()
	}
}

// TestCompressedCommands checks that a compressed command has the effect of the plain one, but only
// from its feature level on.
func TestCompressedCommands(t *testing.T) {
	large := put("key", strings.Repeat("value", 4000))
	compressed := command.Compress(commands(t, large)[0])
	a, b := mustCreate(t, testOptions(vfs.NewMem())), mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, a)
	defer mustClose(t, b)
	for _, s := range []*Store{a, b} {
		mustApply(t, s, upgradeTo(s, level.Compression-1))
		if err := apply(t, s, compressed)[0].Err; !errors.Is(err, ErrUnknownCommand) {
			t.Errorf("below the feature level, got %v", err)
		}
		mustApply(t, s, upgradeTo(s, level.Compression))
	}
	mustApply(t, a, large)
	mustApply(t, b, compressed)
	if dump(t, a) != dump(t, b) || a.Hash() != b.Hash() || b.Keys() != 1 {
		t.Error("the compressed command has a different effect")
	}
}
