package simrun

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cli"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simos"
)

// Kvorum is the simulated executable.
const Kvorum = "/bin/kvorum"

// maxSimulatedTime ends a story that waits forever.
const maxSimulatedTime = 15 * time.Minute

// simulate runs one story, prints all logs in the order of time, and exits.
func (s Suite) simulate(t *testing.T, seed uint64, story string) {
	vfs.Default = kernelLocks{vfs.Default}
	var err error
	simos.Run(t, seed, func(w *simos.World) {
		time.AfterFunc(maxSimulatedTime, func() { panic("the story does not end") })
		w.Latency = []time.Duration{300e3, 2e6, 10e6}[rand.N(3)]
		w.OnWrite = printLog
		w.Install("kvorum", func(p *simos.Process) int {
			return cli.Kvorum.RunUntilSignal(p.Args[1:], p.Stdin, p.Stdout, p.Stderr)
		})
		w.Install("cp", Program(func(p *simos.Process) error {
			return copyTree(filepath.Clean(p.Args[len(p.Args)-2]), p.Args[len(p.Args)-1])
		}))
		err = harness.Try(t, func(t testing.TB) {
			defer func() { w.OnWrite = nil }() // the cleanup is of no interest
			s.Run(t, w, story)
		})
	}, func() int {
		pprof.StopCPUProfile()
		active.printSites()
		if fmt.Printf("fingerprint %x\n", simos.Fingerprint()); err != nil {
			fmt.Print(failureMarker, err, "\n")
			return 1
		}
		return 0
	})
}

// Program returns a program that prints the error of main, and then exits with status 1.
func Program(main func(*simos.Process) error) simos.Program {
	return func(p *simos.Process) int {
		if err := main(p); err != nil {
			fmt.Fprintln(p.Stderr, err)
			return 1
		}
		return 0
	}
}

func printLog(path string, data []byte) {
	if name, isLog := strings.CutSuffix(filepath.Base(path), ".log"); isLog &&
		!strings.Contains(path, "/files/") {
		var text []byte
		for line := range bytes.Lines(data) {
			text = fmt.Appendf(text, "%s| %s", name, line)
		}
		simos.Outside(func() { _, _ = os.Stdout.Write(text) })
		if bytes.Contains(text, []byte("report this as a bug")) {
			panic("an assertion has failed: " + string(text))
		}
	}
}

// kernelLocks leaves file locks to the kernel. Pebble also lists them in a variable, which would
// outlive a simulated process.
type kernelLocks struct{ vfs.FS }

func (kernelLocks) Lock(path string) (io.Closer, error) {
	return disk.OpenLocked(path, os.O_RDWR|os.O_CREATE, disk.POSIX)
}

// copyTree is "cp -a".
func copyTree(from, to string) error {
	err := os.CopyFS(to, os.DirFS(from))
	return errors.Join(err, filepath.Walk(from, func(path string, i fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		copied := to + strings.TrimPrefix(path, from)
		return errors.Join(os.Chmod(copied, i.Mode()), os.Chtimes(copied, i.ModTime(), i.ModTime()))
	}))
}
