package client

import (
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc"
)

// Dial returns a connection to one member, for calling services that Client does not wrap. It uses
// the TLS configuration and credentials in cfg and ignores cfg.Endpoints. Like Open, it does not
// block. The caller is responsible for failover and for deciding which requests are safe to retry
// (invariant R22).
func Dial(endpoint string, cfg Config) (*grpc.ClientConn, error) {
	cfg.Endpoints = []string{endpoint}
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	conn, err := dial(endpoint, cfg, new(atomic.Pointer[error]))
	if err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	return conn, nil
}

// withDefaults validates cfg and returns it with defaults and credentials filled in.
func (cfg Config) withDefaults() (Config, error) {
	if cfg.ConnectTimeout == 0 {
		cfg.ConnectTimeout = DefaultConnectTimeout
	}
	if cfg.WindowBytes != 0 && cfg.WindowBytes < MinWindowBytes {
		return cfg, fmt.Errorf("invalid WindowBytes %d: must be 0 or at least %d", cfg.WindowBytes,
			MinWindowBytes)
	}
	if cfg.User == "" && cfg.Password != "" {
		return cfg, errNoUser
	}
	if cfg.User != "" {
		cfg.credentials = &userCredentials{user: cfg.User, password: cfg.Password}
	}
	return cfg, nil
}
