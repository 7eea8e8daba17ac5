// Package memberspb contains Kvorum's membership services (kvorum.v1.Members and
// kvorum.v1.Witnesses), and accessors for the fields that Kvorum adds to etcd's messages.
package memberspb

//go:generate sh -c "cd ../../tools && go run ./protogen ../client/memberspb kvorum_members.proto"
//go:generate sh -c "cd ../../tools && go run ./protogen ../client/memberspb kvorum_witness.proto"
