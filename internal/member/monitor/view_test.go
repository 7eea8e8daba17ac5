package monitor

import "testing"

func FuzzDecodeView(f *testing.F) {
	f.Add([]byte(`{"id":"a","peers":[{}]}`))
	f.Fuzz(func(_ *testing.T, b []byte) { _, _ = decodeView(b) })
}
