package repolint

import (
	"regexp"
	"testing"
)

// TestStorageErrorsHaveOneMeaning keeps out the tests that forget a disk quota, or a file system
// without a size.
func TestStorageErrorsHaveOneMeaning(t *testing.T) {
	rules := map[*regexp.Regexp]string{
		regexp.MustCompile(`errors\.Is\(.*(syscall|unix)\.(EIO|ENOSPC|EDQUOT)\)`): "package diskerr",
		regexp.MustCompile(`\.GetDiskUsage\(`):                                    "disk.Usage",
	}
	exempt := []string{
		"internal/util/diskerr", "internal/util/disk", "replica/eintr", "internal/hammer",
		"internal/testutil",
	}
	for _, f := range goFiles(t) {
		if f.isTest() || within(f.dir, exempt...) {
			continue
		}
		source := readFile(t, f.path)
		for pattern, instead := range rules {
			if use := pattern.FindString(source); use != "" {
				t.Errorf("%s has %s: use %s", f.path, use, instead)
			}
		}
	}
}
