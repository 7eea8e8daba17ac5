package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// unmountBelow unmounts everything under dir, in reverse mount order.
func unmountBelow(dir string) error {
	real, err := filepath.EvalSymlinks(dir) // the kernel lists resolved paths
	if err != nil {
		return err
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return err
	}
	var errs []error
	for _, line := range slices.Backward(strings.Split(string(mounts), "\n")) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		at := unescape.Replace(fields[1])
		if !strings.HasPrefix(at, real+"/") {
			continue
		}
		if err := unix.Unmount(at, unix.MNT_DETACH); err != nil {
			errs = append(errs, fmt.Errorf("failed to unmount %s: %w", at, err))
		}
	}
	return errors.Join(errs...)
}

// unescape decodes the octal escapes in /proc/self/mounts.
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
