// Package stored translates between the keys and values of a Kubernetes API server and its objects.
// It reads every encoding: protobuf, JSON and CBOR, each possibly compressed and encrypted. It
// never produces a stored value, because all writes go through the API server.
package stored
