package keyspace

import (
	"errors"
	"fmt"
)

// The default limits of a request, which are etcd's. A member checks them before it proposes, and
// clients that split their work must observe them.
const (
	DefaultMaxRequestBytes = 1536 << 10
	DefaultMaxTxnOps       = 128
)

// MaxQuotaPrefixBytes limits the length of a quota's prefix.
const MaxQuotaPrefixBytes = 1024

// ErrInvalidQuota is returned, wrapped with the reason, for a malformed quota.
var ErrInvalidQuota = errors.New("invalid quota")

// CheckQuota returns an error if a limit is negative or the prefix is too long.
func CheckQuota(prefix string, maxKeys, maxBytes int64) error {
	switch {
	case maxKeys < 0 || maxBytes < 0:
		return fmt.Errorf("%w: a limit is negative: specify a positive number, or 0 for no limit",
			ErrInvalidQuota)
	case len(prefix) > MaxQuotaPrefixBytes:
		return fmt.Errorf("%w: the prefix has %d bytes: specify one of at most %d bytes",
			ErrInvalidQuota, len(prefix), MaxQuotaPrefixBytes)
	}
	return nil
}
