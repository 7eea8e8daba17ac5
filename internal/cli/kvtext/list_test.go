package kvtext

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

func TestTextListPrintsEachLargePairOnce(t *testing.T) {
	var got, want strings.Builder
	list := NewTextList(&got, false)
	for range 2 {
		var kvs []*mvccpb.KeyValue
		for _, size := range []int{1, textBufferBytes, textBufferBytes / 2, textBufferBytes, 1} {
			value := strings.Repeat("v", size)
			kvs = append(kvs, &mvccpb.KeyValue{Key: []byte("k"), Value: []byte(value)})
			want.WriteString("k\t" + value + "\n")
		}
		if err := list.Add(kvs); err != nil {
			t.Fatal(err)
		}
	}
	if got.String() != want.String() {
		t.Errorf("got %d bytes that differ from the %d expected", got.Len(), want.Len())
	}
}
