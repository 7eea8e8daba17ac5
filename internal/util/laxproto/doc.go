// Package laxproto encodes and decodes the protobuf messages of etcd 3.6 and older.
//
// Those releases use gogo/protobuf, which accepts more than google.golang.org/protobuf: strings
// that are not valid UTF-8, malformed unknown fields, and nesting of any depth. Such messages reach
// etcd's log and database. The package does not support map fields.
package laxproto
