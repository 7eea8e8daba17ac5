package hostclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
)

// surveyTimeout is how long the client waits for each address to report its group.
const surveyTimeout = 500 * time.Millisecond

// Returned, wrapped, for a call that had no effect because it reached the wrong group.
var (
	// ErrSeveralGroups is returned while the addresses of a new client belong to several groups.
	ErrSeveralGroups = errors.New("the addresses belong to different groups")
	// ErrOtherGroup is returned when a call timed out after it had reached only members of
	// another group than the one that the client started with.
	ErrOtherGroup = errors.New("only members of another group were reached")
)

// groupError is ErrSeveralGroups or ErrOtherGroup with details.
type groupError struct{ error }

// Unwrap returns the wrapped error.
func (e groupError) Unwrap() error { return e.error }

// GRPCStatus gives the error its gRPC code.
func (e groupError) GRPCStatus() *status.Status {
	return status.New(codes.FailedPrecondition, e.Error())
}

// pin selects the client's group, unless it has one: the group of the first member that responds.
func (c *Client) pin(ctx context.Context) error {
	if c.finder.group.Load() != nil {
		return nil
	}
	var hello *hostpb.HelloResponse
	err := c.retry(ctx, func(ctx context.Context, opts ...grpc.CallOption) (err error) {
		hello, err = c.host.Hello(ctx, &hostpb.HelloRequest{}, opts...)
		// A proxy can pass the call to a waiting member, without FallbackKey.
		if err == nil && hello.GetCluster() == 0 {
			return status.Errorf(codes.Unavailable, "%q has no group yet", hello.GetName())
		}
		if seed := c.finder.seed.Load(); err == nil && seed != 0 && seed != hello.GetCluster() {
			c.finder.markStale()
			return status.Errorf(codes.Unavailable, "%q belongs to another group", hello.GetName())
		}
		return err
	}, always)
	switch code := status.Code(err); {
	case code == codes.Unauthenticated, code == codes.PermissionDenied, code == codes.Unimplemented:
		// An interceptor or a proxy of the application hides Hello, so groups cannot be compared.
		c.finder.group.CompareAndSwap(nil, new(string))
		return nil
	case err != nil:
		return withoutUnknown(err)
	}
	group := strconv.FormatUint(hello.GetCluster(), 16)
	if groups := c.finder.survey(ctx, configuredOnly); len(groups) > 1 {
		var parts []string
		for _, id := range slices.Sorted(maps.Keys(groups)) {
			parts = append(parts, fmt.Sprintf("group %s at %s", id, strings.Join(groups[id], ", ")))
		}
		return groupError{fmt.Errorf("%w (%s): bootstrap only one member and start the others "+
			"with --join, or dial the addresses of one group", ErrSeveralGroups,
			strings.Join(parts, "; "))}
	}
	if err := ctx.Err(); err != nil { // the survey may be incomplete
		return status.FromContextError(err).Err()
	}
	c.finder.group.CompareAndSwap(nil, &group)
	return nil
}

// followRestore switches to the group that a trailer names if that group was restored from the
// client's group, and no member of the client's group responds.
func (c *Client) followRestore(ctx context.Context, from *string, trailer metadata.MD) {
	to := trailer.Get(hostpb.GroupKey)
	if from == nil || len(to) != 1 || len(trailer.Get(hostpb.RestoredKey)) == 0 {
		return
	}
	if _, alive := c.finder.survey(ctx, !configuredOnly)[*from]; !alive && ctx.Err() == nil {
		c.finder.group.CompareAndSwap(from, &to[0])
	}
}

// withGroup addresses the calls of ctx to a group, which is nil or empty if it is unknown.
func withGroup(ctx context.Context, group *string) context.Context {
	if group == nil || *group == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, hostpb.GroupKey, *group)
}

// configuredOnly limits a survey to the addresses passed to Dial.
const configuredOnly = true

// survey returns the addresses that respond, by their group. It returns nothing for a single
// address, which cannot belong to two groups.
func (f *finder) survey(ctx context.Context, onlyConfigured bool) map[string][]string {
	f.mu.Lock()
	endpoints := f.endpoints
	if onlyConfigured {
		endpoints = endpoints[:f.targetEndpoints]
	}
	f.mu.Unlock()
	if len(endpoints) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	ids := make([]uint64, len(endpoints))
	var all sync.WaitGroup
	for i, e := range endpoints {
		all.Go(func() { ids[i] = f.groupAt(ctx, e) })
	}
	all.Wait()
	groups := make(map[string][]string)
	for i, id := range ids {
		if id != 0 {
			group := strconv.FormatUint(id, 16)
			groups[group] = append(groups[group], endpoints[i].Addresses[0].Addr)
		}
	}
	return groups
}

// groupAt returns the group of a member, or 0 if the member has none or does not respond.
func (f *finder) groupAt(ctx context.Context, e resolver.Endpoint) uint64 {
	one := manual.NewBuilderWithScheme(finderScheme)
	one.InitialState(resolver.State{Endpoints: []resolver.Endpoint{e}})
	conn, err := grpc.NewClient(finderScheme+":///"+f.authority(), append(slices.Clone(f.opts),
		grpc.WithResolvers(one), grpc.WithDisableHealthCheck())...)
	if err != nil {
		return 0
	}
	defer conn.Close()
	hello, _ := hostpb.NewHostClient(conn).Hello(ctx, &hostpb.HelloRequest{})
	return hello.GetCluster()
}
