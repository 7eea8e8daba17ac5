// Package leaderhint adds etcd 3.8's leader_id to response headers.
//
// The generated types of etcd 3.7 lack the field, so a header carries it as an unknown field. A
// client with newer types decodes it. Older clients and JSON encoders ignore it.
package leaderhint
