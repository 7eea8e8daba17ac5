package keycmd

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// kubectlFlags maps the connection flags to those of the kubectl plugin.
var kubectlFlags = map[string]string{
	"--cacert": "--etcd-cafile", "--cert": "--etcd-certfile", "--key": "--etcd-keyfile",
}

// printKubernetesAdvice prints the commands that replace an undo, if err is its rejection because
// of Kubernetes. It reports whether that is so.
func printKubernetesAdvice(out io.Writer, connect *clientflags.Flags, err error) bool {
	rejection, ok := errors.AsType[*subtree.KubernetesError](err)
	if !ok {
		return false
	}
	if len(rejection.Repair.Revert) > 0 {
		fmt.Fprintf(out, "Some Kubernetes objects were changed directly in the store. If that was "+
			"the mistake, run:\n  %s\n", undoCommandLine(connect, rejection.Repair))
	}
	fmt.Fprintln(out, "To review and restore Kubernetes objects through the API server, run:")
	for _, line := range rejection.Commands {
		fmt.Fprintf(out, "  %s\n", line+kubectlConnection(connect))
	}
	return true
}

// kubectlConnection returns the flags with which the kubectl plugin reads the same cluster.
func kubectlConnection(connect *clientflags.Flags) (flags string) {
	if endpoints := strings.Join(connect.List(), ","); endpoints != clientflags.DefaultEndpoint {
		flags = " " + textutil.ShellWord("--etcd-servers="+endpoints)
	}
	for _, given := range connect.Given() {
		name, value, _ := strings.Cut(given, "=")
		if name, ok := kubectlFlags[name]; ok {
			flags += " " + textutil.ShellWord(name+"="+value)
		}
	}
	return flags
}
