//go:build !linux

package faults

import "errors"

var errNotLinux = errors.New("network and disk faults require Linux")

func newNetwork(int, uint64) (network, error) { return nil, errNotLinux }

func newStorage(string, bool) (storage, error) { return nil, errNotLinux }

func full(string) bool { return false }

func unmountBelow(string) error { return nil }
