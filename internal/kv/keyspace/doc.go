// Package keyspace has the rules for key ranges and the limits of requests that members and clients
// share. It does not depend on the storage engine.
package keyspace
