package memberspb

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// addedNameField is a string field that Kvorum adds to the messages that add or describe a
// member. etcd's own name field must stay empty until the member has started, because
// clients use it to detect that. Programs that do not know this field ignore it.
const addedNameField protowire.Number = 101

// SetAddedName records the name under which a member is added. m is a MemberAddRequest, a
// ReplaceRequest, or the Member message of a member that has not started.
func SetAddedName(m proto.Message, name string) {
	if name == "" {
		return
	}
	wire.AddUnknown(m, addedNameField, []byte(name))
}

// AddedName returns the name that SetAddedName recorded, or "".
func AddedName(m proto.Message) string {
	return string(wire.Unknown(m, addedNameField))
}
