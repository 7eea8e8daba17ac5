package raftadminpb

import (
	"errors"
	"sync"
	"testing"

	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/kvorum/kvorum/internal/util/protoreg"
)

// registerOriginal registers the same file and messages globally. Like a package initializer, it
// runs once per process, because a global registration cannot be undone.
var registerOriginal = sync.OnceValue(func() error {
	other, err := protodesc.NewFile(protodesc.ToFileDescriptorProto(File_raftadmin_proto),
		protoregistry.GlobalFiles)
	if err != nil {
		return err
	}
	err = protoregistry.GlobalFiles.RegisterFile(other)
	for i := range other.Messages().Len() {
		err = errors.Join(err, protoregistry.GlobalTypes.RegisterMessage(
			dynamicpb.NewMessageType(other.Messages().Get(i))))
	}
	return err
})

// TestNoGlobalRegistryConflict registers the same file and messages globally, as happens in a
// program that also links the original RaftAdmin package.
func TestNoGlobalRegistryConflict(t *testing.T) {
	if err := registerOriginal(); err != nil {
		t.Errorf("a program that links both packages would not start: %v", err)
	}
	if d, err := protoreg.Files.FindDescriptorByName("RaftAdmin"); err != nil ||
		d.ParentFile() != File_raftadmin_proto {
		t.Errorf("this package's own service is %v, %v", d, err)
	}
}
