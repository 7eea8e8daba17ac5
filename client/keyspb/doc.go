// Package keyspb contains Kvorum's services for the history and the size of keys, and for prefix
// quotas and dry runs (kvorum.v1.History, Past, Sizes, Quotas and DryRun), generated from
// kvorum_keys.proto. It also has accessors for the attribution that Kvorum adds to etcd's watch
// messages.
package keyspb

//go:generate sh -c "cd ../../tools && go run ./protogen ../client/keyspb kvorum_keys.proto"
