//go:build !unix

package backup

// sameDevice finds no mount points. On Windows, a missing drive or share fails all writes.
func sameDevice(_, _ string) (bool, error) { return true, nil }
