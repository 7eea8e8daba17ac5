package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/replica/group"
)

const (
	// reportTimeout limits the wait for the other members' reports.
	reportTimeout = 1500 * time.Millisecond
	// maxReportBytes limits the size of one member's report.
	maxReportBytes = 4 << 20
)

// ErrNoReport is returned for a member whose release does not have the requested kind of report.
var ErrNoReport = errors.New("the member does not record this data: upgrade the member")

// Reporter returns diagnostics that a member keeps in memory, as a value that can be encoded as
// JSON. It must be safe for concurrent use.
type Reporter = func(query []byte) (any, error)

// Report is one member's result of CollectReports.
type Report struct {
	ID   group.MemberID
	Name string
	// Data is the JSON encoding of the Reporter's result. It is nil if Err is set.
	Data json.RawMessage
	Err  error
}

// ServeReport registers this member's Reporter for a kind of report.
func (s *Server) ServeReport(kind string, report Reporter) { s.reporters.Store(kind, report) }

// CollectReports requests a report from every member that has started, including this one. It
// performs no authorization and needs no quorum.
func (s *Server) CollectReports(ctx context.Context, kind string, query []byte) []Report {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	var out []Report
	for _, m := range s.store.Members() {
		if !m.Pending() {
			out = append(out, Report{ID: m.ID, Name: m.Name})
		}
	}
	request := wrapperspb.Bytes(append([]byte(kind+"?"), query...))
	var wait sync.WaitGroup
	for i := range out {
		wait.Go(func() { out[i].Data, out[i].Err = s.fetchReport(ctx, out[i].ID, request) })
	}
	wait.Wait()
	return out
}

func (s *Server) fetchReport(
	ctx context.Context, id group.MemberID, request *wrapperspb.BytesValue,
) ([]byte, error) {
	if id == s.id {
		resp, err := s.peerReport(ctx, request)
		return resp.GetValue(), err
	}
	conn, err := s.peers.Conn(id)
	if err != nil {
		return nil, err
	}
	resp := &wrapperspb.BytesValue{}
	err = conn.Invoke(ctx, "/"+viewService+"/Report", request, resp,
		grpc.MaxCallRecvMsgSize(maxReportBytes))
	switch {
	case status.Code(err) == codes.Unimplemented:
		return nil, ErrNoReport
	case err != nil:
		return nil, fmt.Errorf("failed to reach the member: %s", status.Convert(err).Message())
	case !json.Valid(resp.Value):
		return nil, errors.New("the member's report is not valid JSON")
	}
	return resp.Value, nil
}

// peerReport serves a request of the form KIND?QUERY.
func (s *Server) peerReport(
	_ context.Context, request *wrapperspb.BytesValue,
) (*wrapperspb.BytesValue, error) {
	kind, query, _ := bytes.Cut(request.Value, []byte("?"))
	reporter, ok := s.reporters.Load(string(kind))
	if !ok {
		return nil, status.Error(codes.Unimplemented, ErrNoReport.Error())
	}
	report, err := reporter.(Reporter)(query)
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(report)
	return wrapperspb.Bytes(data), err
}
