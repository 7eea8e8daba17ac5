// Package v3lockpb contains the protobuf and gRPC definitions of etcd's lock service, generated
// from v3lock.proto. etcd's own copy is in its server module, which must not be imported: a program
// that links both packages panics at startup because they register the same message names.
package v3lockpb

//go:generate sh -c "cd ../../../../tools && go run ./protogen ../internal/api/etcd/v3lockpb v3lock.proto apart"
