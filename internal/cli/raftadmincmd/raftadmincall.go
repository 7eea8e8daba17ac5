package raftadmincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// awaitGrace is how long a call keeps waiting after its deadline, to receive the result of an
	// operation that times out at the same deadline.
	awaitGrace = 2 * time.Second
	// forgetTimeout limits the final Forget request.
	forgetTimeout = 2 * time.Second
	// notLeaderText is the error of an operation that was sent to a non-leader. It guarantees that
	// the operation had no effect.
	notLeaderText = "node is not the leader"
)

// Call is one invocation of a RaftAdmin method on a target.
type Call struct {
	Members *Members
	// Leader directs the call to the leader, which is the member that reports HealthService as
	// serving in the gRPC health service. Otherwise, the first reachable member is used.
	Leader        bool
	HealthService string

	Method  protoreflect.MethodDescriptor
	Request proto.Message

	// Progress is notified of each request and of the token of a started operation.
	Progress ProgressReporter
}

// ProgressReporter receives progress notifications for a call.
type ProgressReporter interface {
	// Waiting is called with a description of what the call is waiting for, if the wait is long.
	Waiting(what string)
	Invoking(method protoreflect.Name, req proto.Message)
	Began(future proto.Message)
}

// Do invokes the method, waits for any operation that it starts, and returns the final response. If
// Leader is set and leadership moves before the operation takes effect, Do retries on the new
// leader. The error names the method and suggests a remedy.
func (c *Call) Do(ctx context.Context) (proto.Message, error) {
	for {
		resp, err := c.once(ctx)
		if !c.Leader || ctx.Err() != nil || err == nil || err.Error() != notLeaderText {
			return resp, c.explain(err)
		}
		// Leadership moved after the member was chosen, and the call had no effect.
		wait.For(ctx, probeInterval)
	}
}

func (c *Call) once(ctx context.Context) (proto.Message, error) {
	conn, err := c.Members.choose(ctx, c.Leader, c.HealthService, c.Progress.Waiting)
	if err != nil {
		return nil, err
	}
	c.Progress.Invoking(c.Method.Name(), c.Request)
	resp := dynamicpb.NewMessage(c.Method.Output())
	if err := conn.Invoke(ctx, "/RaftAdmin/"+string(c.Method.Name()), c.Request,
		resp); err != nil {
		return nil, err
	}
	if c.Method.Output().Name() != "Future" {
		// The response to an explicit Await contains the operation's error.
		if f := resp.Descriptor().Fields().ByName("error"); f != nil && resp.Get(f).String() != "" {
			return nil, operationError(resp.Get(f).String())
		}
		return resp, nil
	}
	c.Progress.Began(resp)
	return c.await(ctx, conn, resp)
}

// await waits for an operation on the member that started it, and always releases its token.
func (c *Call) await(
	ctx context.Context, conn *conn, future *dynamicpb.Message,
) (proto.Message, error) {
	token := &raftadminpb.Future{}
	proto.Merge(token, future)
	admin := raftadminpb.NewRaftAdminClient(conn)
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), forgetTimeout)
		defer cancel()
		_, _ = admin.Forget(ctx, token) // if this fails, the token expires
	}()
	deadline, _ := ctx.Deadline()
	waiting, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(awaitGrace))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		if context.Cause(ctx) != context.DeadlineExceeded {
			cancel() // Ctrl-C
		}
	})()
	c.Progress.Invoking("Await", token)
	notified := make(chan struct{})
	notice := time.AfterFunc(noticeDelay, func() {
		defer close(notified)
		c.Progress.Waiting(c.awaited())
	})
	resp, err := admin.Await(waiting, token)
	if !notice.Stop() {
		<-notified
	}
	switch {
	case err != nil:
		return nil, usage.Unavailable(fmt.Errorf("the outcome is unknown: %w", err))
	case resp.Error != "":
		return nil, operationError(resp.Error)
	}
	return resp, nil
}

// unavailableTexts are the beginnings of the errors of operations that found no leader or have an
// unknown outcome.
var unavailableTexts = []string{
	"no leader", "leadership lost", "leadership transfer timeout", "timed out enqueuing",
	"raft is already shutdown",
}

// operationError converts the error of an operation, of which RaftAdmin returns only the text.
func operationError(text string) error {
	err := errors.New(text)
	switch {
	case slices.ContainsFunc(unavailableTexts,
		func(start string) bool { return strings.HasPrefix(text, start) }):
		return usage.Unavailable(err)
	case strings.HasSuffix(text, "permission denied"):
		return usage.Denied(err)
	}
	return err
}

// awaited describes what a slow operation is waiting for.
func (c *Call) awaited() string {
	what := "completion of " + SnakeCase(string(c.Method.Name()))
	if name := c.Method.Name(); name == "AddVoter" || name == "AddNonvoter" {
		what += ": the new member must be running at its address, and a majority of the others " +
			"must be up"
	}
	return what
}

// explain adds the method name and a remedy to err.
func (c *Call) explain(err error) error {
	if err == nil {
		return nil
	}
	hint, target := "", c.Members.target
	switch text := status.Convert(err).Message(); {
	case strings.Contains(text, notLeaderText) && !c.Leader:
		hint = progname.Adapt(
			": send the request to the leader: kvorum raftadmin --leader multi:///") +
			strings.TrimPrefix(target, "multi:///") + ",..."
	case strings.Contains(text, notLeaderText):
		hint = progname.Adapt(": run \"kvorum status\" to find the leader")
	case strings.Contains(text, "configuration changed since"):
		hint = progname.Adapt(": run \"kvorum raftadmin ") + target + " stats\" to get " +
			"latest_configuration_index"
	case status.Code(err) == codes.Unimplemented:
		hint = ": the server does not implement this RaftAdmin method"
	// An application on package host has no users, and its errors name their own remedy.
	case strings.HasSuffix(text, "permission denied"), strings.Contains(text, "user name is empty"):
		hint = ": pass --user with a user that has the root role"
	}
	return fmt.Errorf("%s: %w%s", SnakeCase(string(c.Method.Name())), err, hint)
}
