package store

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/replica/group"
)

func benchOptions(b *testing.B) Options {
	return Options{FS: vfs.Default, Dir: b.TempDir() + "/state"}
}

// benchKey returns a 32-byte key.
func benchKey(i int) string { return fmt.Sprintf("%032d", i) }

var benchValue = strings.Repeat("v", 256)

// load puts n keys in batches of 100.
func load(b *testing.B, s *Store, n int) {
	b.Helper()
	for i := 0; i < n; i += 100 {
		e := group.Entry{Local: true}
		for j := range 100 {
			e.Commands = append(e.Commands, commands(b, put(benchKey(i+j), benchValue))...)
		}
		applyEntry(b, s, e)
	}
}

// BenchmarkApplyPut puts new 32-byte keys with 256-byte values in batches of 100. One operation is
// one put.
func BenchmarkApplyPut(b *testing.B) {
	s := mustCreate(b, benchOptions(b))
	defer mustClose(b, s)
	b.ReportAllocs()
	b.ResetTimer()
	load(b, s, b.N)
}

// BenchmarkApplyOverwrite repeatedly overwrites 1,000 keys and compacts periodically.
func BenchmarkApplyOverwrite(b *testing.B) {
	s := mustCreate(b, benchOptions(b))
	defer mustClose(b, s)
	b.ReportAllocs()
	b.ResetTimer()
	for done := 0; done < b.N; done += 1000 {
		load(b, s, 1000)
		if done%10000 == 9000 {
			mustApply(b, s, compact(s.Revision()-1000))
		}
	}
}

// BenchmarkApplySpread overwrites 100,000 keys in scattered order, in batches of 100. Encoding the
// commands is not timed.
func BenchmarkApplySpread(b *testing.B) {
	s := mustCreate(b, benchOptions(b))
	defer mustClose(b, s)
	load(b, s, 100_000)
	const batches = 1000
	entries := make([]group.Entry, batches)
	for i := range entries {
		for j := range 100 {
			entries[i].Commands = append(entries[i].Commands,
				commands(b, put(benchKey((i*100+j)*7919%100_000), benchValue))...)
		}
	}
	b.ReportAllocs()
	b.ResetTimer()
	for i := 0; i*100 < b.N; i++ {
		e := entries[i%batches]
		e.Local, e.Results = true, nil
		applyEntry(b, s, e)
	}
}

func BenchmarkRangePoint(b *testing.B) {
	s := mustCreate(b, benchOptions(b))
	defer mustClose(b, s)
	load(b, s, 100_000)
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		resp, err := s.Range(context.Background(), &pb.RangeRequest{
			Key: []byte(benchKey(i * 7919 % 100_000)),
		})
		if err != nil || len(resp.Kvs) != 1 {
			b.Fatal(resp, err)
		}
	}
}

// BenchmarkRangeList lists 5,000 keys whose values are all read from Pebble.
func BenchmarkRangeList(b *testing.B) {
	opts := benchOptions(b)
	opts.ValueCacheBytes = 1
	s := mustCreate(b, opts)
	defer mustClose(b, s)
	load(b, s, 5000)
	mustFlush(b, s)
	b.ReportAllocs()
	for b.Loop() {
		resp, err := s.Range(b.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		if err != nil || len(resp.Kvs) != 5000 {
			b.Fatal(len(resp.GetKvs()), err)
		}
	}
}

// BenchmarkOpen1M opens a database with a million 32-byte keys and 256-byte values, with each
// method of building the index.
func BenchmarkOpen1M(b *testing.B) {
	parallel := benchOptions(b)
	s := mustCreate(b, parallel)
	for i := 0; i < 1_000_000; i += 100 {
		e := group.Entry{Local: true}
		for j := range 100 { // scattered, because sorted keys are cheap to insert in place
			key := benchKey((i + j) * 1999 % 1_000_000)
			e.Commands = append(e.Commands, commands(b, put(key, benchValue))...)
		}
		applyEntry(b, s, e)
	}
	mustFlush(b, s)
	mustClose(b, s)
	onDisk := parallel
	onDisk.IndexBuildBytes = 64 << 20
	for _, opts := range []Options{parallel, onDisk} { // the second leaves a disk index
		name := map[bool]string{false: "in-memory", true: "on-disk"}[opts.IndexBuildBytes > 0]
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				s := mustOpen(b, opts)
				b.ReportMetric(float64(s.current.state.IndexBytes()), "index-bytes")
				mustClose(b, s)
			}
		})
	}
}
