// Package keyspb contains Kvorum's services for key history and prefix quotas (kvorum.v1.History
// and kvorum.v1.Quotas), generated from kvorum_keys.proto, and accessors for the attribution that
// Kvorum adds to etcd's watch messages.
package keyspb

//go:generate sh -c "cd ../../tools && go run ./protogen ../client/keyspb kvorum_keys.proto"
