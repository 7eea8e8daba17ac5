package cmdutil

import (
	"path/filepath"
	"strings"
)

// The names of the commands that emulate the command lines of etcd and raftexample.
const (
	EtcdName        = "etcd"
	RaftexampleName = "raftexample"
)

// InvokedAs returns the name under which an executable was started, given its first argument.
func InvokedAs(arg0 string) string { return strings.TrimSuffix(filepath.Base(arg0), ".exe") }
