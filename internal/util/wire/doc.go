// Package wire encodes and decodes the protobuf messages of etcd 3.6 and older.
//
// Those releases use gogo/protobuf, which accepts more than google.golang.org/protobuf: strings
// that are not valid UTF-8, malformed unknown fields, and nesting of any depth. Such messages reach
// etcd's log and database. The package does not support map fields.
//
// Package wire encodes and decodes single protobuf fields. It serves handwritten encoders,
// etcd's file formats, and the unknown fields with which Kvorum extends etcd's messages.
//
// Package wire decodes data written with encoding/binary's AppendUvarint. A Decoder is not safe
// for concurrent use.
package wire
