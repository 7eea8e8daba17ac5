package daemon

import (
	"fmt"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestResidentBytesAreCurrent(t *testing.T) {
	const size = 64 << 20
	memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_POPULATE)
	if err != nil {
		t.Fatal(err)
	}
	with, _ := residentBytes()
	if err := unix.Munmap(memory); err != nil {
		t.Fatal(err)
	}
	if without, _ := residentBytes(); without <= 0 || with-without < size/2 {
		t.Errorf("%d bytes are resident with a mapping of %d, and %d after it", with, size, without)
	}
}

func TestOnlyUnmodifiedMappingsAreReleased(t *testing.T) {
	var smaps string
	for _, m := range []struct {
		header          string
		anonymous, swap int
	}{
		{"1000-2000 r-xp 0 08:01 7   /bin/k v", 0, 0},
		{"2000-3000 r--p 0 08:01 7   /bin/k v", 4, 0},
		{"3000-4000 r--p 0 08:01 7   /bin/k v", 0, 4},
		{"4000-5000 rw-p 0 08:01 7   /bin/k v", 0, 0},
		{"5000-6000 r-xp 0 08:01 8   /usr/bin/k v", 0, 0},
		{"6000-7000 r--p 0 00:00 0", 0, 0},
		{"a000-b000 r--p 0 08:01 7   /bin/k v", 0, 0},
	} {
		smaps += fmt.Sprintf("%s\nRss: 4 kB\nAnonymous: %d kB\nSwap: %d kB\nVmFlags: rd mr\n",
			m.header, m.anonymous, m.swap)
	}
	want := []mapping{{0x1000, 0x2000}, {0xa000, 0xb000}}
	if got := unmodifiedMappings(smaps, "/bin/k v"); !slices.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}
