package memberspb

import "google.golang.org/protobuf/reflect/protoreflect"

// These are the former names of the file descriptors. The files have a prefix now, because a
// program with a members.proto or witness.proto of its own panicked at startup.
var File_members_proto, File_witness_proto protoreflect.FileDescriptor

func init() {
	file_kvorum_members_proto_init()
	file_kvorum_witness_proto_init()
	File_members_proto, File_witness_proto = File_kvorum_members_proto, File_kvorum_witness_proto
}
