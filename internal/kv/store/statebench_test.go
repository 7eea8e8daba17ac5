package store

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// stateOf returns a store on the real disk with the given number of values. Half of each value is
// compressible.
func stateOf(b *testing.B, values, valueBytes int) *Store {
	b.Helper()
	s := mustCreate(b, benchOptions(b))
	random := rand.NewChaCha8([32]byte{})
	value := make([]byte, valueBytes)
	for i := 0; i < values; {
		e := group.Entry{Local: true}
		for size := 0; size < 1<<20 && i < values; size += valueBytes {
			_, _ = random.Read(value[:valueBytes/2])
			e.Commands = append(e.Commands, commands(b, put(benchKey(i), string(value)))...)
			i++
		}
		applyEntry(b, s, e)
	}
	mustFlush(b, s)
	return s
}

func benchSizes(b *testing.B, run func(b *testing.B, s *Store)) {
	for _, valueBytes := range []int{256, 64 << 10} {
		b.Run(fmt.Sprint("values of ", valueBytes), func(b *testing.B) {
			s := stateOf(b, 64<<20/valueBytes, valueBytes)
			defer mustClose(b, s)
			b.ReportAllocs()
			b.ResetTimer()
			run(b, s)
		})
	}
}

// BenchmarkViewOfState measures the sender's cost of a snapshot, excluding the network.
func BenchmarkViewOfState(b *testing.B) {
	benchSizes(b, func(b *testing.B, s *Store) {
		for range b.N {
			v, err := s.View()
			if err != nil {
				b.Fatal(err)
			}
			n, err := v.WriteTo(io.Discard)
			if err != nil {
				b.Fatal(err)
			}
			b.SetBytes(n)
			_ = v.Close()
		}
	})
}

// BenchmarkStageOfState measures the receiver's cost of a snapshot, including disk writes.
func BenchmarkStageOfState(b *testing.B) {
	benchSizes(b, func(b *testing.B, s *Store) {
		pos, state := viewBytes(b, s)
		// Without a clock, SSTables are written without a tableFile.
		for name, now := range map[string]func() time.Time{"merged": time.Now, "direct": nil} {
			opts := benchOptions(b)
			opts.Now = now
			receiver := mustCreate(b, opts)
			b.Run(name, func(b *testing.B) {
				b.SetBytes(int64(len(state)))
				for b.Loop() {
					if err := receiver.Stage(pos, bytes.NewReader(state)); err != nil {
						b.Fatal(err)
					}
				}
			})
			mustClose(b, receiver)
		}
	})
}
