package witnessctl

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/replica/group"
)

const (
	// probeService is the peer RPC service through which a member tests its access to a record.
	// The request is a Setting in JSON. The response is the error, or empty on success.
	probeService = "kvorum.witness.v1.Probe"
	// pingTimeout limits the wait for a member that has nothing to read, and readTimeout the read.
	pingTimeout = 2 * time.Second
	readTimeout = 6 * time.Second
)

// probeResult is one member's response.
type probeResult struct {
	id          group.MemberID
	name        string
	unreachable error
	problem     string // why the member cannot use the record
}

// probeVoters requests the other voters to test the record of s.
func (c *Controller) probeVoters(ctx context.Context, state State, s Setting) []probeResult {
	var results []probeResult
	for _, id := range state.Config.Voters {
		if id != c.cfg.Self {
			results = append(results, probeResult{id: id})
		}
	}
	var wait sync.WaitGroup
	for i := range results {
		r := &results[i]
		wait.Go(func() {
			var conn grpc.ClientConnInterface
			if r.name, conn, r.unreachable = c.cfg.Group.Peer(r.id); r.unreachable == nil {
				_, r.unreachable = probe(ctx, conn, Setting{}, pingTimeout)
			}
			if r.unreachable == nil {
				r.problem, r.unreachable = probe(ctx, conn, s, readTimeout+pingTimeout)
			}
		})
	}
	wait.Wait()
	return results
}

func probe(
	ctx context.Context, conn grpc.ClientConnInterface, s Setting, timeout time.Duration,
) (problem string, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, _ := json.Marshal(s) // cannot fail for strings and integers
	response := new(wrapperspb.StringValue)
	err = conn.Invoke(ctx, "/"+probeService+"/Read", wrapperspb.Bytes(request), response,
		grpc.WaitForReady(true))
	if err != nil {
		return "", errors.New(status.Convert(err).Message())
	}
	return response.Value, nil
}

// Ping implements quorum.Checker.Ping. It reads the record of a witness, and sends an empty probe
// to a member.
func (c *Controller) Ping(ctx context.Context, id group.MemberID) error {
	if id == c.cfg.Self {
		return nil
	}
	if id.IsWitness() {
		store, err := c.Store(id)
		if err == nil {
			_, _, err = store.Load(ctx)
		}
		return err
	}
	_, conn, err := c.cfg.Group.Peer(id)
	if err != nil {
		return err
	}
	return conn.Invoke(ctx, "/"+probeService+"/Read", wrapperspb.Bytes([]byte("{}")),
		new(wrapperspb.StringValue))
}

// Register registers the probe service with the member's transport.
func (c *Controller) Register(r grpc.ServiceRegistrar) {
	r.RegisterService(&grpc.ServiceDesc{
		ServiceName: probeService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "Read", Handler: c.handleProbe}},
	}, c)
}

func (c *Controller) handleProbe(
	srv any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor,
) (any, error) {
	request := new(wrapperspb.BytesValue)
	if err := decode(request); err != nil {
		return nil, err
	}
	return intercept(ctx, request, &grpc.UnaryServerInfo{Server: srv},
		func(ctx context.Context, _ any) (any, error) {
			if err := c.readRecord(ctx, request.Value); err != nil {
				return wrapperspb.String(strings.ToValidUTF8(err.Error(), "?")), nil
			}
			return wrapperspb.String(""), nil
		})
}

func (c *Controller) readRecord(ctx context.Context, request []byte) error {
	var s Setting
	if err := json.Unmarshal(request, &s); err != nil || s.ID == 0 {
		return err
	}
	if c.cfg.Provider == nil {
		return errNoProvider
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	// The test of conditional writes covers only the member that created the record. Writing the
	// record back shows that this member has write access too.
	store := c.cfg.Provider.Open(c.cfg.Cluster, s.ID, s.Location, c.cfg.alternative())
	data, version, err := store.Load(ctx)
	if err != nil {
		return err
	}
	if _, err := group.DecodeWitnessRecord(data); err != nil {
		return err
	}
	if err := store.Swap(ctx, version, data); !errors.Is(err, group.ErrWitnessConflict) {
		return err
	}
	return nil // another member was faster
}
