package bootstrap

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/group"
)

func TestPositionOfManyClusters(t *testing.T) {
	long := new(history.History)
	for i := group.Index(1); i <= history.MaxEpochs; i++ {
		long.Epochs = append(long.Epochs,
			history.Epoch{Term: group.Term(i), First: i, Last: i, ID: 1 << 63})
	}
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := LogPosition{Member: 1, Clusters: make(map[uint64]ClusterPosition)}
		for id := range uint64(1000) {
			p.Clusters[id] = ClusterPosition{History: long}
		}
		p.ServeHTTP(w, r)
	}))
	defer peer.Close()
	var p LogPosition
	_, _, err := get(t.Context(), peer.Client(), peer.URL+PositionPath, maxPositionBytes, &p)
	if err != nil || p.Clusters[0].History == nil {
		t.Errorf("got %v, %v", p.Clusters[0].History, err)
	}
}
