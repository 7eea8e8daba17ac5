package index

import (
	"bytes"
	"testing"
)

func FuzzDiskQueue(f *testing.F) {
	f.Add(AppendQueueKey(nil, 70)[2:], AppendQueueValue(nil, GarbageItem{at: 4, Key: "k"}))
	f.Fuzz(func(t *testing.T, rest, value []byte) {
		key := append(queueBounds().Lower, rest...)
		if d, err := decodeQueueItem(key, value); err == nil &&
			!bytes.Equal(AppendQueueValue(AppendQueueKey(nil, d.Total), d), append(key, value...)) {
			t.Errorf("item %x was decoded as %+v", value, d)
		}
	})
}
