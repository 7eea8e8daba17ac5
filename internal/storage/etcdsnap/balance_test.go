package etcdsnap

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestBoltBalancesEverySize has bbolt modify files of many sizes as etcd would: insert, update,
// delete from both ends and from the middle, empty a bucket, and defragment. Long keys produce deep
// trees from few pairs, so the sizes repeatedly cross the boundary to another level.
func TestBoltBalancesEverySize(t *testing.T) {
	testrun.RequireE2E(t)
	for _, c := range []struct{ keyBytes, valueBytes, most, step int }{
		{17, 0, 300, 23}, {17, 3000, 380, 11}, {17, 900, 1100, 61}, {17, 9000, 260, 13},
		{900, 10, 90, 1}, {1500, 2500, 60, 1}, {5000, 100, 40, 1}, {maxKeyBytes, 1, 12, 1},
	} {
		t.Run(fmt.Sprintf("keys of %d and values of %d bytes", c.keyBytes, c.valueBytes),
			func(t *testing.T) {
				rng := rand.New(rand.NewPCG(uint64(c.keyBytes), uint64(c.valueBytes)))
				for n := 0; n <= c.most; n += c.step {
					pairs := randomPairs(rng, n, c.keyBytes, c.valueBytes)
					balance(t, rng, pairs)
					if t.Failed() {
						t.Fatalf("with %d pairs", n)
					}
				}
			})
	}
}

// randomPairs returns n pairs in key order, with values of up to 2*valueBytes.
func randomPairs(rng *rand.Rand, n, keyBytes, valueBytes int) []pair {
	out := make([]pair, n)
	for i := range out {
		key := bytes.Repeat([]byte{'k'}, keyBytes)
		copy(key, fmt.Sprintf("%08d", 2*i+1))
		out[i] = pair{key, make([]byte, rng.IntN(2*valueBytes+1))}
	}
	return out
}

// balance writes a file with two buckets of these pairs and small buckets between them, and
// modifies the first bucket with bbolt.
func balance(t *testing.T, rng *rand.Rand, pairs []pair) {
	t.Helper()
	file := bucketsFile(t, []bucket{
		sorted("a", pairs), sorted("b", nil), sorted("c", pairs[:min(2, len(pairs))]),
		sorted("d", pairs),
	})
	db := openBolt(t, file, false)
	defer db.Close()
	db.NoSync, db.NoGrowSync = true, true
	checkShape(t, db)
	defer func() {
		if r := recover(); r != nil {
			t.Errorf("bbolt panics: %v", r)
		}
	}()
	left := slices.Clone(pairs)
	update := func(what string, change func(b *bbolt.Bucket) error) {
		t.Helper()
		err := db.Update(func(tx *bbolt.Tx) error { return change(tx.Bucket([]byte("a"))) })
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	remove := func(what string, from, to int) {
		t.Helper()
		update(what, func(b *bbolt.Bucket) error {
			for _, p := range left[from:to] {
				if err := b.Delete(p.key); err != nil {
					return err
				}
			}
			return nil
		})
		left = slices.Delete(left, from, to)
	}
	if n := len(left); n > 0 {
		remove("delete the last", n-1, n)
	}
	if n := len(left); n > 0 {
		remove("delete the first", 0, 1)
	}
	if n := len(left); n > 0 {
		from := rng.IntN(n)
		remove("delete some", from, from+1+rng.IntN(n-from))
	}
	update("add and change", func(b *bbolt.Bucket) error {
		for i := range left {
			if i%7 == 0 {
				left[i].value = make([]byte, rng.IntN(5000))
				if err := b.Put(left[i].key, left[i].value); err != nil {
					return err
				}
			}
		}
		last := pair{[]byte("z"), make([]byte, 3000)}
		left = append(left, last)
		return b.Put(last.key, last.value)
	})
	if t.Failed() {
		return
	}
	checkPairs(t, db, "a", left)
	checkPairs(t, db, "d", pairs)
	if len(pairs)%3 == 0 { // only sometimes, because bbolt syncs each new file
		small := defragmented(t, db)
		defer small.Close()
		checkPairs(t, small, "a", left)
		checkPairs(t, small, "d", pairs)
	}
	remove("delete all", 0, len(left))
	checkPairs(t, db, "a", nil)
}

// bucketsFile returns a database with the given buckets.
func bucketsFile(t *testing.T, buckets []bucket) []byte {
	t.Helper()
	l, err := writeBuckets(newPageWriter(nil), buckets)
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if err := writeHead(&file, l); err != nil {
		t.Fatal(err)
	}
	if again, err := writeBuckets(newPageWriter(&file), buckets); err != nil || again != l {
		t.Fatalf("%v after %v: %v", again, l, err)
	}
	return file.Bytes()
}

// checkShape runs bbolt's consistency check, and looks for page shapes that bbolt never writes.
func checkShape(t *testing.T, db *bbolt.DB) {
	t.Helper()
	err := db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		roots := map[int]bool{int(tx.Cursor().Bucket().Root()): true}
		err := tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			roots[int(b.Root())] = true
			if s := b.Stats(); b.Root() != 0 && s.Depth == 1 && s.LeafInuse <= maxInlineBytes {
				t.Errorf("bucket %s has a page for %d bytes", name, s.LeafInuse)
			}
			return nil
		})
		for id := firstPage; ; {
			p, infoErr := tx.Page(id)
			if p == nil || infoErr != nil {
				return errors.Join(err, infoErr)
			}
			if p.Count < minElements && (p.Type == "branch" || !roots[id]) {
				t.Errorf("page %d is a %s with %d elements", id, p.Type, p.Count)
			}
			if p.OverflowCount > 0 && p.Count > maxUnsplit {
				t.Errorf("page %d has %d elements and %d overflow pages", id, p.Count,
					p.OverflowCount)
			}
			id += p.OverflowCount + 1
		}
	})
	if err != nil {
		t.Error(err)
	}
}

// checkPairs runs bbolt's consistency check and compares a bucket with the expected pairs.
func checkPairs(t *testing.T, db *bbolt.DB, name string, want []pair) {
	t.Helper()
	err := db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		i := 0
		err := tx.Bucket([]byte(name)).ForEach(func(k, v []byte) error {
			if i >= len(want) || !bytes.Equal(k, want[i].key) || len(v) != len(want[i].value) {
				return fmt.Errorf("bucket %s: pair %d of %d differs", name, i, len(want))
			}
			i++
			return nil
		})
		if err == nil && i != len(want) {
			err = fmt.Errorf("bucket %s: %d pairs, want %d", name, i, len(want))
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// defragmented returns a copy of a database, made as etcd's defragmentation does.
func defragmented(t *testing.T, db *bbolt.DB) *bbolt.DB {
	t.Helper()
	small, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{
		NoSync: true, NoGrowSync: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := bbolt.Compact(small, db, 64<<10); err != nil {
		t.Errorf("defragment: %v", err)
	}
	return small
}

// TestBoltBalancesEveryBucket empties each bucket of a full snapshot, once from the front and once
// from the back.
func TestBoltBalancesEveryBucket(t *testing.T) {
	s := someState(someRevisions(600, 3000))
	for i := range 300 {
		name := fmt.Appendf(nil, "%0200d", i)
		s.Auth.Users = append(s.Auth.Users, &authpb.User{Name: name})
		s.Auth.Roles = append(s.Auth.Roles, &authpb.Role{Name: name})
		s.Members = append(s.Members,
			Member{ID: uint64(1000 + i), PeerURLs: []string{string(name)}})
	}
	file := fileOf(t, s)
	for _, backwards := range []bool{false, true} {
		db := openBolt(t, file[:len(file)-TrailerBytes], false)
		db.NoSync, db.NoGrowSync = true, true
		checkShape(t, db)
		for _, b := range s.buckets(nil) {
			for left := true; left; {
				err := db.Update(func(tx *bbolt.Tx) error {
					c := tx.Bucket([]byte(b.name)).Cursor()
					next := c.First
					if backwards {
						next = c.Last
					}
					for range 50 {
						if k, _ := next(); k == nil {
							left = false
							return nil
						}
						if err := c.Delete(); err != nil {
							return err
						}
					}
					return nil
				})
				if err != nil {
					t.Fatalf("bucket %s: %v", b.name, err)
				}
			}
		}
		if got := boltPairs(t, db); len(got) != 0 {
			t.Errorf("%d pairs are left", len(got))
		}
	}
}

// TestKeysThatBoltRejects checks that such keys are an error, rather than producing a file that
// etcd cannot modify.
func TestKeysThatBoltRejects(t *testing.T) {
	for _, n := range []int{0, maxKeyBytes + 1} {
		s := someState(nil)
		s.Auth.Users = []*authpb.User{{Name: make([]byte, n)}}
		if _, err := Prepare(s); !errors.Is(err, errKeySize) {
			t.Errorf("a name of %d bytes: %v", n, err)
		}
	}
}
