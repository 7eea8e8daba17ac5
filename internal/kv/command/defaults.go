package command

// The default limits of a request, which are etcd's. A member checks them before it proposes, and
// clients that split their work must observe them.
const (
	DefaultMaxRequestBytes = 1536 << 10
	DefaultMaxTxnOps       = 128
)
