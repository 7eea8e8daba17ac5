// Command etcdctl is the etcdctl of Kvorum's images. It is etcd's, except that it passes "snapshot
// status" and "snapshot restore" to etcdutl. etcd 3.6 removed both, and now prints its help and
// succeeds, so a backup job that was written for 3.5 would pass without doing anything.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"go.etcd.io/etcd/etcdctl/v3/ctlv3"
)

var (
	// completeFlag matches the flags that do not take the next argument as their value.
	completeFlag = regexp.MustCompile(
		`=|^-h$|^-[^-].|^--(|help|debug|hex|insecure-.*|skip-hash-check|mark-compacted)$`)
	// clientFlag matches the global flags of etcdctl 3.5 that etcdutl would reject.
	clientFlag = regexp.MustCompile(`^-d|^--(endpoints|cacert|cert|key|user|password|debug|hex|` +
		`(dial|command|keepalive|insecure|discovery|max)-[a-z-]+)(=|$)`)
)

func main() {
	args, moved := etcdutlArgs(os.Args[1:])
	if !moved {
		ctlv3.MustStart()
		return
	}
	self, err := os.Executable()
	if err == nil {
		err = syscall.Exec(filepath.Join(filepath.Dir(self), "etcdutl"), args, os.Environ())
	}
	fmt.Fprintln(os.Stderr, "Error: this command requires etcdutl next to etcdctl:", err)
	os.Exit(1)
}

// etcdutlArgs returns the command line for etcdutl, and whether the command has moved to etcdutl.
func etcdutlArgs(args []string) (line []string, moved bool) {
	line = []string{"etcdutl"}
	var words []string
	for len(args) > 0 {
		n := 1
		if !strings.HasPrefix(args[0], "-") {
			words = append(words, args[0])
		} else if !completeFlag.MatchString(args[0]) {
			n = min(2, len(args))
		}
		if !clientFlag.MatchString(args[0]) {
			line = append(line, args[:n]...)
		}
		args = args[n:]
	}
	return line, len(words) > 1 && words[0] == "snapshot" &&
		(words[1] == "status" || words[1] == "restore")
}
