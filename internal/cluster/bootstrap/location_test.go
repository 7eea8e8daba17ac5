package bootstrap

import (
	"strings"
	"testing"
)

// FuzzMountPoint checks that the innermost mount is found in any mount table.
func FuzzMountPoint(f *testing.F) {
	for _, seed := range []string{
		"1 1 0:1 / / rw\n2 1 0:2 /x /a\\040b/c rw\n",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		at, _ := mountPoint("1 1 0:1 / /a\\040b rw\n"+text, "/a b/c")
		if dir := strings.TrimSuffix(at, "/"); dir != "/a b" && dir != "/a b/c" {
			t.Errorf("%q: mounted at %q", text, at)
		}
	})
}

func TestMountPoint(t *testing.T) {
	const info = "1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 / /mnt/my\\040disk rw - xfs b rw\nshort\n"
	for path, want := range map[string]string{
		"/mnt/my disk/data": "/mnt/my disk", "/mnt/my disk": "/mnt/my disk", "/mnt/my disk2": "/",
	} {
		if got, _ := mountPoint(info, path); got != want {
			t.Errorf("%s is on %q, want %q", path, got, want)
		}
	}
}

// TestMountSource finds the directory on the host that a container has as a volume.
func TestMountSource(t *testing.T) {
	const info = "1 0 0:50 / / rw - overlay overlay rw\n2 1 8:1 /srv /data rw - ext4 /dev/sdb rw\n"
	if at, source := mountPoint(info, "/data/a"); at != "/data" || source != "/srv/a" {
		t.Errorf("got %q from %q", at, source)
	}
}
