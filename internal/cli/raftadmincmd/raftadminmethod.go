package raftadmincmd

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Help holds the summary of each command. A command's arguments are the fields of its request.
var Help = map[string]string{
	"AddNonvoter": "add a non-voting member",
	"AddVoter": "add a member that becomes a voter once it has caught up, " +
		"promote a member, or change its address",
	"AppliedIndex":               "print the member's applied index",
	"ApplyLog":                   "replicate a transaction (see --txn)",
	"Await":                      "wait for an operation to complete",
	"Barrier":                    "wait until the member has applied all acknowledged writes",
	"DemoteVoter":                "demote a voter to a non-voting member",
	"Forget":                     "release an operation's token",
	"GetConfiguration":           "list the members and their suffrage: VOTER, NONVOTER or STAGING",
	"LastContact":                "print the time of the member's last contact with the leader",
	"LastIndex":                  "print the last index in the member's Raft log",
	"Leader":                     "print the leader's address",
	"LeadershipTransfer":         "transfer leadership to the most up-to-date voter",
	"LeadershipTransferToServer": "transfer leadership to a specific voter",
	"RemoveServer":               "remove a member",
	"Shutdown":                   "shut down the member",
	"Snapshot": "flush the member's database to disk, so that a restart " +
		"resumes from that point",
	"State":        "print the member's Raft state: FOLLOWER, CANDIDATE, LEADER or SHUTDOWN",
	"Stats":        "print all Raft statistics",
	"VerifyLeader": "fail unless a quorum confirms that the member is the leader",
}

// optionalFields may be omitted at the end of the command line.
var optionalFields = []protoreflect.Name{"previous_index", "extensions"}

// Methods returns all methods, keyed by command name.
func Methods() map[string]protoreflect.MethodDescriptor {
	out := make(map[string]protoreflect.MethodDescriptor)
	list := raftadminpb.File_raftadmin_proto.Services().Get(0).Methods()
	for i := range list.Len() {
		out[SnakeCase(string(list.Get(i).Name()))] = list.Get(i)
	}
	return out
}

// SnakeCase converts a method name such as AddVoter to add_voter.
func SnakeCase(name string) string {
	var b strings.Builder
	for i, r := range name {
		if r >= 'A' && r <= 'Z' {
			if i > 0 {
				b.WriteByte('_')
			}
			r += 'a' - 'A'
		}
		b.WriteRune(r)
	}
	return b.String()
}

// Names returns the sorted command names.
func Names() []string {
	return slices.Sorted(maps.Keys(Methods()))
}

// Usage returns the argument synopsis of a method, such as "<id> <address>".
func Usage(m protoreflect.MethodDescriptor) string {
	var out []string
	for _, f := range fieldsByNumber(m.Input()) {
		text := "<" + string(f.Name()) + ">"
		if slices.Contains(optionalFields, f.Name()) {
			text = "[" + text + "]"
		}
		out = append(out, text)
	}
	return strings.Join(out, " ")
}

func fieldsByNumber(m protoreflect.MessageDescriptor) []protoreflect.FieldDescriptor {
	var out []protoreflect.FieldDescriptor
	for i := range m.Fields().Len() {
		out = append(out, m.Fields().Get(i))
	}
	slices.SortFunc(out, func(a, b protoreflect.FieldDescriptor) int {
		return int(a.Number()) - int(b.Number())
	})
	return out
}

// NewRequest builds a request from args, which are its fields in field number order.
func NewRequest(m protoreflect.MethodDescriptor, args []string) (proto.Message, error) {
	fields := fieldsByNumber(m.Input())
	least := len(fields)
	for least > 0 && slices.Contains(optionalFields, fields[least-1].Name()) {
		least--
	}
	if len(args) < least || len(args) > len(fields) {
		return nil, usage.Errorf("%s: %d arguments are too %s; usage: kvorum raftadmin <target> %s",
			SnakeCase(string(m.Name())), len(args),
			map[bool]string{true: "few", false: "many"}[len(args) < least],
			strings.TrimSpace(SnakeCase(string(m.Name()))+" "+Usage(m)))
	}
	req := dynamicpb.NewMessage(m.Input())
	for i, text := range args {
		// The original requires every argument, so its users pass "" for those that they omit.
		mayBeEmpty := i >= least || (m.Name() == "LeadershipTransferToServer" && i > 0)
		if text == "" && !mayBeEmpty {
			return nil, usage.Errorf("%s is empty: specify a value", fields[i].Name())
		}
		v, err := fieldValue(fields[i], text)
		if err != nil {
			return nil, err
		}
		req.Set(fields[i], v)
	}
	return req, nil
}

func fieldValue(f protoreflect.FieldDescriptor, text string) (protoreflect.Value, error) {
	switch f.Kind() {
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes([]byte(text)), nil
	case protoreflect.Uint64Kind:
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return protoreflect.Value{}, usage.Errorf("%s %q: expected a number", f.Name(), text)
		}
		return protoreflect.ValueOfUint64(n), nil
	default: // all other request fields are strings
		return protoreflect.ValueOfString(text), nil
	}
}
