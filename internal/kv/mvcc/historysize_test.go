package mvcc

import "testing"

// TestSampleHistoryCountsTombstones checks that the sample stands for the same history whether the
// garbage is in memory or in the disk queue.
func TestSampleHistoryCountsTombstones(t *testing.T) {
	const samples = 100
	for name, opts := range map[string]Options{"memory": {}, "disk": {IndexBytes: 64 << 10}} {
		t.Run(name, func(t *testing.T) {
			s := openState(t, openDB(t), opts)
			putKeys(t, s, 0, 2000)
			write(t, s, func(w *Writer) {
				_, _, err := w.DeleteRange([]byte{0}, []byte{0}, false)
				must(t, err)
			})
			spillAll(t, s)
			if s.UsesDiskIndex() != (name == "disk") {
				t.Fatalf("UsesDiskIndex = %t", s.UsesDiskIndex())
			}
			keys, bytesEach, err := s.SampleHistory(samples)
			must(t, err)
			if len(keys) != samples {
				t.Errorf("got %d keys, want %d", len(keys), samples)
			}
			if want := s.HistoryBytes() / samples; bytesEach != want {
				t.Errorf("each key stands for %d bytes, want %d", bytesEach, want)
			}
		})
	}
}

func TestSampleHistoryOfNoKeys(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	churn(t, s, 10)
	keys, bytesEach, err := s.SampleHistory(0)
	must(t, err)
	if len(keys) != 0 || bytesEach != 0 {
		t.Errorf("got %d keys of %d bytes each, want none", len(keys), bytesEach)
	}
}
