// Package api reads and writes objects of any kind through a Kubernetes API server. Unlike
// client-go's dynamic client, it can send a body in protobuf.
package api
