package command

import (
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	// maxKeyShown is the number of bytes of a key that a description includes.
	maxKeyShown = 80
	// maxPartsShown is the number of compares, and of operations per branch, that the description
	// of a transaction includes.
	maxPartsShown = 3
)

// Describe returns a short, human-readable description of a command. It includes keys and sizes,
// but never values, passwords or tokens.
func Describe(command []byte) string {
	var req pb.InternalRaftRequest
	if err := proto.Unmarshal(command, &req); err != nil {
		return fmt.Sprintf("undecodable command (%s)", textutil.Pluralize(len(command), "byte"))
	}
	switch {
	case req.Put != nil:
		return describePut(req.Put)
	case req.DeleteRange != nil:
		return "delete " + describeRange(req.DeleteRange.Key, req.DeleteRange.RangeEnd)
	case req.Txn != nil:
		return describeTxn(req.Txn)
	case req.Range != nil:
		return "range " + describeRange(req.Range.Key, req.Range.RangeEnd)
	case req.Compaction != nil:
		return fmt.Sprintf("compact revision %d", req.Compaction.Revision)
	case req.LeaseGrant != nil:
		return fmt.Sprintf("grant lease %x for %d s", uint64(req.LeaseGrant.ID), req.LeaseGrant.TTL)
	case req.LeaseRevoke != nil:
		return fmt.Sprintf("revoke lease %x", uint64(req.LeaseRevoke.ID))
	case req.LeaseCheckpoint != nil:
		return "checkpoint " + textutil.Pluralize(len(req.LeaseCheckpoint.Checkpoints), "lease")
	case req.Alarm != nil:
		return fmt.Sprintf("alarm %s %s of member %x", strings.ToLower(req.Alarm.Action.String()),
			req.Alarm.Alarm, req.Alarm.MemberID)
	case req.ClusterVersionSet != nil:
		return fmt.Sprintf("set the cluster version to %q", req.ClusterVersionSet.Ver)
	case req.ClusterMemberAttrSet != nil:
		a := req.ClusterMemberAttrSet
		return fmt.Sprintf("publish member %x with name %q and client URLs %q", a.Member_ID,
			a.GetMemberAttributes().GetName(),
			a.GetMemberAttributes().GetClientUrls())
	}
	return describeOther(&req, command)
}

func describePut(r *pb.PutRequest) string {
	text := fmt.Sprintf("put %s, %s", key(r.Key), textutil.Pluralize(len(r.Value), "byte"))
	if r.Lease != 0 {
		text += fmt.Sprintf(", lease %x", uint64(r.Lease))
	}
	return text
}

// describeTxn describes the compares and operations of a transaction.
func describeTxn(r *pb.TxnRequest) string {
	text := "txn"
	if len(r.Compare) > 0 {
		text += " if " + listParts(r.Compare, describeCompare)
	}
	text += ": " + listParts(r.Success, describeOperation)
	if len(r.Failure) > 0 {
		text += "; else " + listParts(r.Failure, describeOperation)
	}
	return text
}

// listParts describes the first maxPartsShown elements of all.
func listParts[T any](all []T, describe func(T) string) string {
	if len(all) == 0 {
		return "nothing"
	}
	var out []string
	for _, part := range all[:min(len(all), maxPartsShown)] {
		out = append(out, describe(part))
	}
	if more := len(all) - len(out); more > 0 {
		out = append(out, fmt.Sprintf("%d more", more))
	}
	return strings.Join(out, " and ")
}

func describeCompare(c *pb.Compare) string {
	keys := describeRange(c.Key, c.RangeEnd)
	var want any
	switch c.Target {
	case pb.Compare_VERSION:
		want = c.GetVersion()
	case pb.Compare_CREATE:
		want = c.GetCreateRevision()
	case pb.Compare_MOD:
		want = c.GetModRevision()
	case pb.Compare_LEASE:
		want = fmt.Sprintf("%x", uint64(c.GetLease()))
	default:
		want = textutil.Pluralize(len(c.GetValue()), "byte")
	}
	if want == int64(0) && c.Result == pb.Compare_EQUAL {
		return "there is no " + keys
	}
	return fmt.Sprintf("%s of %s %s %v", comparedNames[c.Target], keys, resultSigns[c.Result], want)
}

var (
	comparedNames = map[pb.Compare_CompareTarget]string{
		pb.Compare_VERSION: "version", pb.Compare_CREATE: "create revision",
		pb.Compare_MOD: "revision", pb.Compare_VALUE: "value", pb.Compare_LEASE: "lease",
	}
	resultSigns = map[pb.Compare_CompareResult]string{
		pb.Compare_EQUAL: "=", pb.Compare_GREATER: ">", pb.Compare_LESS: "<",
		pb.Compare_NOT_EQUAL: "!=",
	}
)

func describeOperation(op *pb.RequestOp) string {
	switch r := op.Request.(type) {
	case *pb.RequestOp_RequestPut:
		return describePut(r.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		return "delete " + describeRange(r.RequestDeleteRange.Key, r.RequestDeleteRange.RangeEnd)
	case *pb.RequestOp_RequestRange:
		return "range " + describeRange(r.RequestRange.Key, r.RequestRange.RangeEnd)
	}
	return "nested txn"
}

func describeRange(from, end []byte) string {
	switch {
	case len(end) == 0:
		return key(from)
	case string(end) == "\x00":
		return "from " + key(from)
	}
	return key(from) + " to " + key(end)
}

func key(b []byte) string {
	if len(b) > maxKeyShown {
		return fmt.Sprintf("%q... (%d bytes)", b[:maxKeyShown], len(b))
	}
	return fmt.Sprintf("%q", b)
}

// describeOther returns only the name of the request's field, so that auth requests reveal no
// details.
func describeOther(req *pb.InternalRaftRequest, data []byte) string {
	name := ""
	req.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		if f.Name() != "header" && f.Message() != nil {
			name = strings.ReplaceAll(string(f.Name()), "_", " ")
		}
		return name == ""
	})
	switch ext, _ := ExtensionOf(req); {
	case name != "":
	case len(ext.Expired) > 0:
		return "revoke " + textutil.Pluralize(len(ext.Expired), "expired lease")
	case ext.Autopilot != nil:
		return ext.Autopilot.describe()
	case ext.Quota != nil:
		return ext.Quota.describe()
	case ext.Upgrade.Level != 0:
		return fmt.Sprintf("raise the feature level to %d", ext.Upgrade.Level)
	}
	if name == "" {
		return fmt.Sprintf("request of a type that this version does not support (%s)",
			textutil.Pluralize(len(data), "byte"))
	}
	return name
}
