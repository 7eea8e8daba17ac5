package differential

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

// script is one run of a comparison's steps against one side. The steps must not depend on the
// responses.
//
// A script is not safe for concurrent use.
type script struct {
	ctx  context.Context
	side *side
	// base is the revision at the start, the same on both sides.
	base int64

	steps   []step
	differs string // expected difference for the next step
	next    int    // request counter, for round-robin over the members

	captured   map[string]string      // values captured from etcdctl output
	background map[string]*background // running background commands
}

// step is a request and its response, as text.
type step struct {
	request, response string
	// differs names the expected difference for this step, if any.
	differs string
}

// compare runs steps against both sides of the shared pair and reports every differing response.
func compare(t *testing.T, steps func(*script)) {
	t.Helper()
	compareOn(t, shared.pair, steps)
}

// compareOn runs steps against both sides of a pair.
func compareOn(t *testing.T, p *pair, steps func(*script)) {
	t.Helper()
	base := p.align(t)
	run := func(s *side) *script {
		sc := &script{ctx: t.Context(), side: s, base: base}
		steps(sc)
		return sc
	}
	done := make(chan *script, 1)
	go func() { done <- run(p.subject) }()
	etcd := run(p.etcd)
	compareSteps(t, etcd.steps, (<-done).steps)
}

// maxDifferences limits the differences that one comparison reports.
const maxDifferences = 20

func compareSteps(t *testing.T, etcd, subject []step) {
	t.Helper()
	if len(etcd) != len(subject) {
		t.Fatalf("the script made %d steps on etcd and %d on the other side", len(etcd),
			len(subject))
	}
	found := 0
	for i := range etcd {
		if problem := diffStep(etcd[i], subject[i]); problem != "" {
			if found++; found > maxDifferences {
				t.Fatalf("more than %d differences", maxDifferences)
			}
			t.Errorf("step %d: %s", i+1, problem)
		}
	}
}

// diffStep describes the mismatch between a step's two responses, or returns "".
func diffStep(etcd, subject step) string {
	switch {
	case etcd.request != subject.request:
		return fmt.Sprintf("the script is not the same on both sides: %q and %q", etcd.request,
			subject.request)
	case etcd.differs != "" && !shared.subjectIsKvorum:
		return ""
	case etcd.differs != "" && knownDifference(etcd.differs) == "":
		return fmt.Sprintf("%s\n"+
			"  expects the difference %q, which docs/reference/etcd-compatibility.md does not list",
			etcd.request, etcd.differs)
	case etcd.differs != "" && etcd.response == subject.response:
		return fmt.Sprintf("%s\n"+
			"  both sides respond alike; the difference %q no longer exists: %s",
			etcd.request, etcd.differs, etcd.response)
	case etcd.differs == "" && etcd.response != subject.response:
		from := commonPrefix(etcd.response, subject.response)
		return fmt.Sprintf("%s\n  etcd:    %s\n  subject: %s", etcd.request,
			around(etcd.response, from),
			around(subject.response, from))
	}
	return ""
}

// commonPrefix returns the length of the common prefix of a and b.
func commonPrefix(a, b string) int {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// around returns the part of a long text near an offset.
func around(s string, at int) string {
	from := max(0, at-maxText/2)
	if from == 0 {
		return shorten(s)
	}
	return fmt.Sprintf("(from byte %d) ...%s", from, shorten(s[from:]))
}

// expectDifference declares that the next step's responses differ, for the reason listed under name
// in docs/reference/etcd-compatibility.md.
func (s *script) expectDifference(name string) { s.differs = name }

// record adds a step.
func (s *script) record(label, answer string) {
	s.steps = append(s.steps, step{request: label, response: answer, differs: s.differs})
	s.differs = ""
}

// call sends a KV request to the next member and records the response.
func (s *script) call(req proto.Message) {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	kv := s.side.kv(s.next)
	s.next++
	var resp proto.Message
	var err error
	switch r := req.(type) {
	case *pb.RangeRequest:
		if r.Serializable {
			catchUp(ctx, kv)
		}
		resp, err = kv.Range(ctx, r)
	case *pb.PutRequest:
		resp, err = kv.Put(ctx, r)
	case *pb.DeleteRangeRequest:
		resp, err = kv.DeleteRange(ctx, r)
	case *pb.TxnRequest:
		if mayBeStale(r) {
			catchUp(ctx, kv)
		}
		resp, err = kv.Txn(ctx, r)
	case *pb.CompactionRequest:
		resp, err = kv.Compact(ctx, r)
	default:
		panic(fmt.Sprintf("script: no method for %T", req))
	}
	s.record(describe(req), render(resp, err))
}

// stream sends a request to RangeStream and records the merged chunks.
func (s *script) stream(req *pb.RangeRequest) {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	kv := s.side.kv(s.next)
	s.next++
	resp, err := collect(ctx, kv, req)
	s.record("stream "+describe(req), render(resp, err))
}

func collect(ctx context.Context, kv pb.KVClient, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	chunks, err := kv.RangeStream(ctx, req)
	if err != nil {
		return nil, err
	}
	whole := &pb.RangeResponse{}
	for {
		chunk, err := chunks.Recv()
		if errors.Is(err, io.EOF) {
			return whole, nil
		}
		if err != nil {
			return nil, err
		}
		if whole.Header != nil || whole.More || whole.Count != 0 {
			return nil, errors.New("a chunk before the last one has more than keys")
		}
		proto.Merge(whole, chunk.RangeResponse)
	}
}

// mayBeStale reports whether etcd serves a transaction from local state. It does so if the
// transaction has no writes and no linearizable ranges, even if it has compares.
func mayBeStale(r *pb.TxnRequest) bool {
	for _, op := range append(append([]*pb.RequestOp{}, r.Success...), r.Failure...) {
		switch o := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			if !o.RequestRange.Serializable {
				return false
			}
		case *pb.RequestOp_RequestTxn:
			if !mayBeStale(o.RequestTxn) {
				return false
			}
		default:
			return false
		}
	}
	return true
}

// catchUp waits until the member has applied all acknowledged writes, so that a serializable read
// is deterministic.
func catchUp(ctx context.Context, kv pb.KVClient) {
	// A failure will surface in the next read.
	_, _ = kv.Range(ctx, &pb.RangeRequest{Key: []byte{0}})
}

// maxText limits the length of a rendered request in bytes.
const maxText = 400

func describe(req proto.Message) string {
	return strings.TrimPrefix(fmt.Sprintf("%T ", req), "*etcdserverpb.") + shorten(text(req))
}

func text(m proto.Message) string {
	b, err := prototext.MarshalOptions{}.Marshal(m)
	if err != nil {
		return "cannot be rendered: " + err.Error()
	}
	return string(b)
}

func shorten(s string) string {
	if len(s) <= maxText {
		return s
	}
	return fmt.Sprintf("%s ... (%d bytes)", s[:maxText], len(s))
}

// render returns a comparable form of a response, with IDs and terms masked, or of an error.
func render(resp proto.Message, err error) string {
	if err != nil {
		return renderError(err)
	}
	resp = proto.Clone(resp)
	maskHeaders(resp.ProtoReflect())
	return text(resp)
}

func renderError(err error) string {
	if st, ok := status.FromError(err); ok {
		return fmt.Sprintf("error %s: %s", st.Code(), st.Message())
	}
	return "error: " + err.Error()
}
