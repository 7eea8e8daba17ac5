// Package protofield encodes and decodes single protobuf fields. It serves handwritten encoders,
// etcd's file formats, and the unknown fields with which Kvorum extends etcd's messages.
package protofield
