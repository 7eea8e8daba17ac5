// Package v3electionpb contains the protobuf and gRPC definitions of etcd's election service,
// generated from v3election.proto. etcd's own copy is in its server module, which must not be
// imported: a program that links both packages panics at startup because they register the same
// message names.
package v3electionpb

//go:generate sh -c "cd ../../../../tools && go run ./protogen ../internal/api/etcd/v3electionpb v3election.proto apart"
