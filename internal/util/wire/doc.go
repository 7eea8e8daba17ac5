// Package wire has the encodings that no generated code covers.
//
// AppendBytes, EachField and their relatives encode and decode single protobuf fields. They serve
// handwritten encoders, etcd's file formats, and the unknown fields with which Kvorum extends
// etcd's messages.
//
// Grow extends the buffer of a large message.
//
// MarshalLax and UnmarshalLax handle the messages of etcd 3.6 and older. Those releases use
// gogo/protobuf, which accepts more than google.golang.org/protobuf: strings that are not valid
// UTF-8, malformed unknown fields, and nesting of any depth. Such messages reach etcd's log and
// database. Map fields are not supported.
//
// A Decoder reads data written with encoding/binary's AppendUvarint. It is not safe for concurrent
// use.
package wire
