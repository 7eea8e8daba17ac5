package elector

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// kubernetesProgram is the executable that runs elections in Kubernetes.
const kubernetesProgram = "kvorum-elector"

// RunInKubernetes runs kvorum-elector with args. It looks for the executable in PATH, and then next
// to this program.
func RunInKubernetes(ctx context.Context, args []string, std Streams) error {
	path, err := exec.LookPath(kubernetesProgram)
	if self, selfErr := os.Executable(); err != nil && selfErr == nil {
		path, err = exec.LookPath(filepath.Join(filepath.Dir(self), kubernetesProgram))
	}
	if err != nil {
		return usage.Errorf("elections in Kubernetes require %s, which was not found in PATH or "+
			"next to this program: install it from the Kvorum package or release archive, or run "+
			"\"make build-kubernetes\" in the Kvorum repository", kubernetesProgram)
	}
	return execProgram(ctx, path, args, std)
}
