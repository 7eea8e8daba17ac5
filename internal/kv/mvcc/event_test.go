package mvcc

import "testing"

// TestPreviousPrecedesTheTransaction changes a key twice in one revision, which etcd's log can do.
func TestPreviousPrecedesTheTransaction(t *testing.T) {
	write(t, openState(t, openDB(t), Options{ValueCacheBytes: 1 << 20}), func(w *Writer) {
		w.Record(0)
		w.RecordPrevious()
		w.Put([]byte("a"), []byte("before"), 0)
		w.NextTxn()
		w.Put([]byte("a"), []byte("within"), 0)
		if _, _, err := w.DeleteRange([]byte("a"), []byte{0}, false); err != nil {
			t.Fatal(err)
		}
		if e := w.events; string(e[1].Previous.GetValue()) != "before" || e[2].Previous != nil {
			t.Errorf("the previous pairs are %v and %v", e[1].Previous, e[2].Previous)
		}
	})
}
