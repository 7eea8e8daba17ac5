package store

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
)

func TestEveryOperationIsExecuted(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	d, err := s.DryRun()
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, o := range command.Operations() {
		c := &command.Command{Request: new(pb.InternalRaftRequest), Operation: o}
		switch r := o.Request().(type) {
		case *command.Upgrade: // executed before the checks
			continue
		case *pb.AuthStatusRequest, *pb.AuthUserGetRequest, *pb.AuthRoleGetRequest,
			*pb.AuthUserListRequest, *pb.AuthRoleListRequest, *pb.DowngradeVersionTestRequest:
			continue // never proposed
		case proto.Message:
			c.Request = command.Of(r)
		}
		if _, done, _ := d.a.changeAuth(c, nil); done {
			continue
		}
		d.a.NextTxn()
		if _, err := d.a.execute(c, true); errors.Is(err, ErrUnknownCommand) {
			t.Errorf("%T needs a case in applier.execute", o.Request())
		}
	}
}
