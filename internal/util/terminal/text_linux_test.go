package terminal

import (
	"os"
	"syscall"
	"testing"
)

func TestOnlyATerminalIsATerminal(t *testing.T) {
	for path, want := range map[string]bool{
		"/dev/ptmx": true, "/dev/null": false, "/dev/zero": false,
	} {
		fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_NOCTTY, 0)
		if err != nil {
			t.Fatal(err)
		}
		// A redirected stream does not have the name of its file.
		file := os.NewFile(uintptr(fd), os.Stdin.Name())
		defer file.Close()
		if Is(file) != want || Is(Escaping(file)) != want {
			t.Errorf("%s: got %t, want %t", path, !want, want)
		}
	}
}
