package linked

import (
	"testing"

	_ "go.etcd.io/etcd/server/v3/embed" // a conflicting registration panics at startup
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"github.com/kvorum/kvorum"
)

func TestEtcdLockClientInTheSameProgram(t *testing.T) {
	m, err := kvorum.Open(kvorum.Config{DataDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	locks := v3lockpb.NewLockClient(m.Client().ActiveConnection())
	resp, err := locks.Lock(t.Context(), &v3lockpb.LockRequest{Name: []byte("l")})
	if len(resp.GetKey()) == 0 {
		t.Errorf("lock: %v, %v", resp, err)
	}
}
