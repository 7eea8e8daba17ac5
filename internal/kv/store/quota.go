package store

// BaseBytes is the SizeBytes of an empty database. It is about the size of a new etcd database
// file.
const BaseBytes = 20 << 10

// SizeBytes returns the size that counts toward the quota. It is the same on every member at the
// same index. SizeBytes does not wait for writes.
func (r *keyReader) SizeBytes() int64 { return BaseBytes + r.LogicalBytes() }
