package search

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
)

const (
	stepTimeout = 3 * time.Minute
	// maxInFlight limits the concurrent requests of a step, except for those on streams.
	maxInFlight = 100
)

// member is a server process and its clients.
type member struct {
	shape   Shape
	process *procs.Member
	// ctx is canceled with the first failure.
	ctx   context.Context
	fail  context.CancelCauseFunc
	conns []*grpc.ClientConn
	// streams holds the running operation's stream on each connection, or nil.
	streams []grpc.ClientStream
	// closers end the streams of the population.
	closers []context.CancelFunc
	readers sync.WaitGroup
	// variables holds values from earlier responses, including the token of each user.
	variables map[string]string

	mu        sync.Mutex // guards the running step's fields below
	responses []response
	field     string
	missing   int           // occurrences of field
	complete  chan struct{} // closed when missing drops to 0
}

// outcome is the result of a step.
type outcome struct {
	took   time.Duration
	digest digest
}

func startMember(ctx context.Context, system harness.Config, dir string, s Shape) (*member, error) {
	unused, err := procs.FreePorts(1)
	if err != nil {
		return nil, err
	}
	system.Size = 1
	cluster, err := harness.Configure(ctx, dir, system)
	if err != nil {
		return nil, err
	}
	if err := cluster.Launch(ctx); err != nil {
		cluster.KillAll()
		return nil, err
	}
	m := newMember(ctx, cluster.Members[0].Member, s)
	_, m.variables["port"], _ = strings.Cut(unused[0], ":")
	return m, nil
}

func newMember(ctx context.Context, process *procs.Member, s Shape) *member {
	m := &member{shape: s, process: process, variables: map[string]string{}}
	m.ctx, m.fail = context.WithCancelCause(ctx)
	return m
}

func (m *member) stop() {
	m.disconnect()
	m.fail(m.process.Kill())
}

// createClients creates any missing clients. Each connects with its first request.
func (m *member) createClients() error {
	for len(m.conns) < m.shape.Connections {
		conn, err := grpc.NewClient("passthrough:///"+m.process.Client,
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rawCodec{}), grpc.WaitForReady(true),
				grpc.MaxCallRecvMsgSize(math.MaxInt32)))
		if err != nil {
			return err
		}
		m.conns = append(m.conns, conn)
	}
	return nil
}

func (m *member) disconnect() {
	for _, closeStreams := range m.closers {
		closeStreams()
	}
	m.readers.Wait()
	for _, conn := range m.conns {
		_ = conn.Close() // No request is in flight.
	}
	m.conns, m.closers = nil, nil
}

// run runs one round of an operation.
func (m *member) run(o operation, round int) (outcomes []outcome, err error) {
	ctx, closeStreams := context.WithCancel(m.ctx)
	defer func() {
		if o.section == populateSection {
			m.closers = append(m.closers, closeStreams)
		} else {
			closeStreams()
		}
	}()
	m.streams = make([]grpc.ClientStream, m.shape.Connections)
	outcomes = make([]outcome, len(o.steps))
	for i, s := range o.steps {
		if s.method == nil {
			outcomes[i], err = m.restart()
		} else {
			outcomes[i], err = m.runStep(ctx, s, m.encode(&o.steps[i], round))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s, err)
		}
	}
	return outcomes, nil
}

func (m *member) restart() (outcome, error) {
	m.disconnect()
	ctx, cancel := context.WithTimeout(m.ctx, stepTimeout)
	defer cancel()
	began := time.Now()
	err := errors.Join(m.process.Stop(stepTimeout), m.process.Start(), m.process.Ready(ctx))
	return outcome{took: time.Since(began)}, err
}

func (m *member) runStep(ctx context.Context, s step, requests [][]byte) (outcome, error) {
	err := m.createClients()
	if err != nil {
		return outcome{}, err
	}
	if token := m.variables[s.user()]; token != "" && s.method.Name() != "Authenticate" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	m.mu.Lock()
	m.field, m.missing, m.complete = s.field, s.count, make(chan struct{})
	m.mu.Unlock()
	defer time.AfterFunc(stepTimeout, func() { m.fail(context.DeadlineExceeded) }).Stop()

	began := time.Now()
	m.sendAll(ctx, s, requests)
	if s.keepsStream() || s.field == "events" {
		select {
		case <-m.complete:
		case <-ctx.Done():
		}
	}
	result := outcome{time.Since(began), digest{}}

	m.mu.Lock()
	defer m.mu.Unlock()
	if err = context.Cause(ctx); m.missing > 0 {
		err = errors.Join(err, fmt.Errorf("%d of %d %s are missing", m.missing, s.count, s.field))
	}
	for _, r := range m.responses {
		result.digest.add(r)
	}
	if len(m.responses) > 0 {
		m.capture(s, m.responses[0])
	}
	m.responses = nil
	return result, err
}

// encode returns a step's requests. They depend only on the shape, the round and the variables.
func (m *member) encode(s *step, round int) (requests [][]byte) {
	if s.encoded != nil {
		return s.encoded
	}
	const directories, stride = 100, 1_000_003 // The stride is prime, so every key is visited.
	random := rand.New(rand.NewPCG(m.shape.seed+uint64(round),
		uint64(crc32.ChecksumIEEE([]byte(s.row)))))
	key := func(i int) string { return fmt.Sprintf("/d/%02d/%07d", i%directories, i) }
	serial, firstDir, shared := 0, random.IntN(directories), true
	variable := func(name string) string {
		switch name {
		case "n": // the number of the request, from 1
			return strconv.Itoa(len(requests) + 1)
		case "serial": // a number that increases with each use
			serial++
			return strconv.Itoa(serial)
		case "same": // the previous $serial
			return strconv.Itoa(serial)
		case "next": // each key in turn, in scattered order
			serial++
			return key(serial * stride % m.shape.Keys)
		case "key":
			return key(random.IntN(m.shape.Keys))
		case "dir": // the prefix of a hundredth of the keys; the next one for each request
			return fmt.Sprintf("/d/%02d", (firstDir+len(requests))%directories)
		case "host": // differs by round, because etcd derives a member's ID from its address
			return fmt.Sprintf("127.0.%d.%d", round/250, 1+round%250)
		case "value":
			value := make([]byte, 0, m.shape.valueBytes+64)
			for len(value) < m.shape.valueBytes {
				value = strconv.AppendUint(value, random.Uint64(), 16)
				value = append(value, `},{name:checkout-service,value:`...)
			}
			return string(value[:m.shape.valueBytes])
		}
		shared = false
		return m.variables[name]
	}
	for range s.requests {
		request := dynamicpb.NewMessage(s.method.Input())
		err1 := prototext.Unmarshal([]byte(os.Expand(s.request, variable)), request)
		// Deterministic encoding orders the fields as generated code does.
		data, err2 := proto.MarshalOptions{Deterministic: true}.Marshal(request)
		if err := errors.Join(err1, err2); err != nil {
			m.fail(err)
		}
		requests = append(requests, data)
	}
	if shared {
		s.encoded = requests
	}
	return requests
}

// captured maps fields of responses to the variables that hold their latest values.
var captured = map[protoreflect.FullName]string{
	"etcdserverpb.ResponseHeader.revision":  "revision",
	"etcdserverpb.ResponseHeader.member_id": "self",
	"etcdserverpb.Member.ID":                "added",
	"v3electionpb.LeaderKey.rev":            "elected",
}

func (m *member) capture(s step, r response) {
	for f, value := range r.fields() {
		switch name := captured[f.FullName()]; {
		case name != "":
			number, _ := protowire.ConsumeVarint(value)
			m.variables[name] = strconv.FormatUint(number, 10)
		case f.Name() == "token": // The request starts with the quoted name of the user.
			m.variables[strings.Split(s.request, "'")[1]] = string(value)
		case f.Message() != nil && !f.IsList():
			m.capture(s, response{f.Message(), value})
		}
	}
}

func (m *member) sendAll(ctx context.Context, s step, requests [][]byte) {
	workers := 1
	if s.keepsStream() {
		workers = len(m.conns) // so that each stream has one sender
	} else if s.concurrent {
		workers = maxInFlight
	}
	var senders sync.WaitGroup
	for first := range min(workers, len(requests)) {
		senders.Go(func() {
			for n := first; n < len(requests) && ctx.Err() == nil; n += workers {
				if err := m.send(ctx, s, n%len(m.conns), requests[n]); err != nil {
					m.fail(err)
				}
			}
		})
	}
	senders.Wait()
}

// send sends a request. Unless its stream stays open, it also receives the responses.
func (m *member) send(ctx context.Context, s step, conn int, request []byte) error {
	if s.keepsStream() && m.streams[conn] != nil {
		return m.streams[conn].SendMsg(request)
	}
	stream, err := m.conns[conn].NewStream(ctx,
		&grpc.StreamDesc{ServerStreams: true, ClientStreams: s.method.IsStreamingClient()},
		fmt.Sprintf("/%s/%s", s.method.Parent().FullName(), s.method.Name()))
	if err != nil {
		return err
	}
	if err := stream.SendMsg(request); err != nil {
		return err
	}
	if s.keepsStream() {
		m.streams[conn] = stream
		m.readers.Go(func() {
			if err := m.receive(s, stream); ctx.Err() == nil {
				m.fail(fmt.Errorf("the stream of %s ended: %w", s, err))
			}
		})
		return nil
	}
	if err = m.receive(s, stream); errors.Is(err, io.EOF) {
		return nil
	}
	if status.Code(err).String() != s.field {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.missing-- // The step expects this error.
	return nil
}

// receive collects responses for the running step until the stream ends.
func (m *member) receive(s step, stream grpc.ClientStream) error {
	for {
		r := response{message: s.method.Output()}
		if err := stream.RecvMsg(&r.data); err != nil {
			return err
		}
		m.mu.Lock()
		m.responses = append(m.responses, r)
		for f, value := range r.fields() {
			switch string(f.Name()) {
			case "cancel_reason":
				m.fail(fmt.Errorf("a watch was canceled: %s", value))
			case m.field:
				if m.missing--; m.missing == 0 {
					close(m.complete)
				}
			}
		}
		m.mu.Unlock()
	}
}

func (s step) keepsStream() bool {
	return s.method.IsStreamingClient() || s.method.Name() == "Observe"
}

// user returns the caller of a step. Only administration uses root, who bypasses most checks.
func (s step) user() string {
	switch service := s.method.Parent().Name(); {
	case service == "Auth", service == "Cluster", service == "Maintenance",
		s.method.Name() == "Compact":
		return "root"
	}
	return "app"
}
