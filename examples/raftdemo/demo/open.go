package demo

import (
	"strings"

	"github.com/kvorum/kvorum/host"
)

// Open is like host.Open. Its errors call the data directory's setting dirSetting, because these
// programs do not have the flags of package host.
func Open(cfg host.Config, dirSetting string) (*host.Member, error) {
	m, err := host.Open(cfg)
	if err != nil {
		return nil, &openError{err, dirSetting}
	}
	return m, nil
}

type openError struct {
	cause      error
	dirSetting string
}

func (e *openError) Error() string {
	return strings.ReplaceAll(e.cause.Error(), "--raft_data_dir", e.dirSetting)
}

func (e *openError) Unwrap() error { return e.cause }
