package store

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
)

func setVersion(t *testing.T, s *Store, text string) error {
	t.Helper()
	return apply1(t, s, &pb.InternalRaftRequest{
		ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: text},
	}).Err
}

// TestClusterVersionIsDecidedFromTheState checks that the cluster version only increases, that
// an invalid version changes nothing, and that the version survives a restart and a snapshot
// transfer.
func TestClusterVersionIsDecidedFromTheState(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	if v, decided := s.ClusterVersion(); decided {
		t.Errorf("a new cluster has version %s", v)
	}
	for _, c := range []struct {
		set   string
		want  error
		after string
	}{
		{"3.0.0", nil, "3.0.0"},
		{"3.7.0", nil, "3.7.0"},
		{"3.7.0", nil, "3.7.0"},
		{"3.6.0", ErrVersionDecrease, "3.7.0"},
		{"2.9.9", ErrVersionDecrease, "3.7.0"},
		{"", ErrInvalidRequest, "3.7.0"},
		{"3.8", ErrInvalidRequest, "3.7.0"},
		{"3.08.0", ErrInvalidRequest, "3.7.0"},
		{"3.8.0-rc", ErrInvalidRequest, "3.7.0"},
		{"0.0.0", ErrInvalidRequest, "3.7.0"},
		{"3.10.0", nil, "3.10.0"},
	} {
		err := setVersion(t, s, c.set)
		if v, _ := s.ClusterVersion(); !errors.Is(err, c.want) || v.String() != c.after {
			t.Errorf("set %q: %v, now %s; want %v and %s", c.set, err, v, c.want, c.after)
		}
	}
	other := mustCreate(t, testOptions(vfs.NewMem()))
	transfer(t, s, other)
	mustFlush(t, s)
	mustClose(t, s)
	s = mustOpen(t, opts)
	for name, st := range map[string]*Store{"after a restart": s, "after an install": other} {
		if v, decided := st.ClusterVersion(); v != (Version{3, 10, 0}) || !decided {
			t.Errorf("%s: version %s, decided %v", name, v, decided)
		}
		mustClose(t, st)
	}
}

func TestCorruptClusterVersion(t *testing.T) {
	for _, text := range []string{"", "3.7", "0.0.0", "3.7.0\n"} {
		opts := testOptions(vfs.NewMem())
		s := mustCreate(t, opts)
		if err := s.current.db.Set([]byte(metaClusterVersion), []byte(text)); err != nil {
			t.Fatal(err)
		}
		mustFlush(t, s)
		mustClose(t, s)
		if _, err := Open(opts); !errors.Is(err, ErrDamaged) {
			t.Errorf("cluster version %q: %v", text, err)
		}
	}
}

// FuzzParseVersion checks that each version has exactly one accepted representation.
func FuzzParseVersion(f *testing.F) {
	for _, text := range []string{"3.7.0", "0.0.0", "3.07.0", "4294967296.0.0", "1.2", "+1.2.3"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if v, err := ParseVersion(text); err == nil && v.String() != text {
			t.Errorf("%q is %s", text, v)
		}
	})
}
