package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/level"
)

// overwrites returns a fill function that writes one key n times, with incompressible values.
func overwrites(n int64, valueBytes int) func(*Import) error {
	return func(i *Import) error {
		noise, value := rand.NewChaCha8([32]byte{}), make([]byte, valueBytes)
		for revision := int64(2); revision < n+2; revision++ {
			_, _ = noise.Read(value)
			kv := &mvccpb.KeyValue{
				Key: []byte("key"), Value: value, CreateRevision: 2, ModRevision: revision,
				Version: revision - 1,
			}
			err := i.Change(mvcc.Change{Revision: mvcc.Revision{Main: revision}, KV: kv})
			if err != nil {
				return err
			}
		}
		return nil
	}
}

func TestImportThatIsNotPrunedAsClaimedOpens(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	_, err := CreateFrom(opts, testPosition, testMembers, 4, true, overwrites(3, 1))
	if err != nil {
		t.Fatal(err)
	}
	mustClose(t, mustOpen(t, opts))
}

func TestImportOnANearlyFullDisk(t *testing.T) {
	for limitBytes, fits := range map[int64]bool{6 << 20: false, 11 << 20: true} {
		t.Run(fmt.Sprint(limitBytes), func(t *testing.T) {
			fs := simdisk.New(simdisk.Options{LimitBytes: limitBytes})
			_, err := CreateFrom(testOptions(fs), testPosition, testMembers, 0, true,
				overwrites(128, 64<<10))
			usage, _ := fs.GetDiskUsage(testDir)
			denied := disk.IsInsufficient(err) && usage.UsedBytes == 0
			if (fits && err != nil) || (!fits && !denied) {
				t.Errorf("got %v, and %d bytes in use", err, usage.UsedBytes)
			}
		})
	}
}

// TestImportWritesSummaries requires them for large records, unless an older release may read them.
func TestImportWritesSummaries(t *testing.T) {
	for _, c := range []struct {
		level      uint64
		valueBytes int
		want       int
	}{
		{level.Summaries, 4000, 7}, {level.Summaries - 1, 4000, 0}, {level.Summaries, 10, 0},
	} {
		opts := testOptions(vfs.NewMem())
		opts.SummaryBytes = mvcc.DefaultSummaryBytes
		_, err := CreateFrom(opts, testPosition, testMembers, 0, true, func(i *Import) error {
			return errors.Join(i.SetFeatureLevel(c.level), overwrites(2000, c.valueBytes)(i))
		})
		if err != nil {
			t.Fatal(err)
		}
		opts.readOnly, opts.verify = true, true
		s := mustOpen(t, opts)
		it, err := s.current.db.NewIter(withPrefix("k"))
		if err != nil {
			t.Fatal(err)
		}
		summaries := 0
		for ok := it.First(); ok; ok = it.Next() {
			summaries++
		}
		if err := it.Close(); err != nil || summaries != c.want {
			t.Errorf("%+v: %d summaries, %v", c, summaries, err)
		}
		mustClose(t, s)
	}
}
