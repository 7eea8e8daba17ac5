package servecmd

import (
	"errors"
	"fmt"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node"
)

// raftexampleFlags maps a member's flags to the raftexample flags from which they are built.
var raftexampleFlags = strings.NewReplacer(
	"--listen-peer-urls", "--cluster", "--initial-advertise-peer-urls", "--cluster",
	"--initial-cluster", "--cluster", "--listen-rest-urls", "--port",
	"specify another directory with --data-dir", "start in another working directory",
)

// raftexampleStartOver is the step that the original's walkthrough omits between its single member
// and its cluster.
const raftexampleStartOver = "to start a new cluster instead, stop all members and delete their " +
	"data with \"rm -r raftexample-*/\""

// rewordedError replaces the message of an error and still wraps it.
type rewordedError struct {
	error
	text string
}

func (e rewordedError) Error() string { return e.text }

func (e rewordedError) Unwrap() error { return e.error }

// translate rewrites a member's error for raftexample, which has different flags and
// changes its membership through HTTP.
func (c *raftexampleCommand) translate(err error) error {
	const rejoin = "append a new URL to --cluster, POST that URL to /NEW-ID on a running " +
		"member, and start with --id NEW-ID --join"
	var text string
	switch {
	case err == nil:
		return nil
	case errors.Is(err, node.ErrNoCluster):
		text = "cannot join: no other member of --cluster responded: start those members " +
			"first, or omit --join to bootstrap a new cluster"
	case errors.Is(err, node.ErrOtherCluster):
		text = fmt.Sprintf("the cluster is running and has no member at the URL of --id %d: "+
			"correct --cluster, or POST the URL to /%[1]d on a running member and start with "+
			"--join; %s", c.id, raftexampleStartOver)
	case errors.Is(err, member.ErrRemoved):
		text = fmt.Sprintf("member %d was removed from the cluster, and its ID cannot be "+
			"reused: %s", c.id, rejoin)
	case errors.Is(err, node.ErrBootstrapped), errors.Is(err, member.ErrWiped),
		errors.Is(err, bootstrap.ErrConflict):
		text = fmt.Sprintf("member %d has already been bootstrapped, but raftexample-%[1]d does "+
			"not hold its data: start in the original working directory, or DELETE /%[1]d on a "+
			"running member, %s", c.id, rejoin)
	default:
		text = raftexampleFlags.Replace(err.Error())
	}
	return rewordedError{err, text}
}
