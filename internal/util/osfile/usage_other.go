//go:build !linux && !darwin && !windows

package osfile

import "errors"

func usageOf(string) (Usage, error) { return Usage{}, errors.ErrUnsupported }
