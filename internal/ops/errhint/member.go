package errhint

import (
	"errors"
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/util/progname"
)

// memberHints maps the errors of membership changes to remedies.
var memberHints = []struct {
	err  error
	hint string
}{
	{
		rpctypes.ErrGRPCUnhealthy,
		"find the member that is down with `kvorum status`, and start it before you change the " +
			"membership; if all members are up, one has only just connected: retry in 5 s",
	},
	{
		status.Error(codes.Unknown, rpctypes.ErrorDesc(rpctypes.ErrGRPCMemberNotEnoughStarted)),
		"the change would leave too few started members for a quorum: start or remove the " +
			"unstarted members first (`kvorum member list`)",
	},
	{
		rpctypes.ErrGRPCLearnerNotReady,
		"wait until the learner has caught up (`kvorum status` shows its lag), and retry",
	},
	{
		rpctypes.ErrGRPCTooManyLearners,
		"promote a learner with `kvorum member promote`, remove one with `kvorum member remove`, " +
			"or start the members with a higher --max-learners",
	},
	{rpctypes.ErrGRPCMemberNotLearner, "it is already a voting member: see `kvorum member list`"},
	{rpctypes.ErrGRPCMemberNotFound, "see `kvorum member list`"},
	{rpctypes.ErrGRPCMemberExist, "see `kvorum member list`"},
	{rpctypes.ErrGRPCPeerURLExist,
		"run `kvorum member list` to find the member that uses this URL"},
	{rpctypes.ErrGRPCMemberBadURLs, "expected http://host:port"},
}

// Member wraps the error of a membership change with the action that failed and, if there is one, a
// remedy.
func Member(action string, err error) error {
	for _, a := range memberHints {
		if Same(err, a.err) {
			return fmt.Errorf("%s: %w: %s", action, err, progname.Adapt(a.hint))
		}
	}
	if errors.Is(err, client.ErrUnknown) {
		return progname.Errorf("%s: %w: check the result with `kvorum member list`", action, err)
	}
	if status.Code(Status(err)) == codes.Unimplemented {
		return fmt.Errorf("%s: %w: these members do not support Kvorum's extensions to the etcd "+
			"API: use etcdctl",
			action, err)
	}
	return fmt.Errorf("%s: %w", action, err)
}

// Status returns the gRPC status error that err wraps, or err itself if there is none.
func Status(err error) error {
	if s, ok := status.FromError(err); ok {
		return s.Err()
	}
	return err
}

// Same reports whether err has the code of the etcd status error want, and ends with its message.
func Same(err, want error) bool {
	s, ok := status.FromError(err)
	return ok && err != nil && s.Message() != "" &&
		strings.HasSuffix(s.Message(), status.Convert(want).Message()) &&
		s.Code() == status.Code(want)
}
