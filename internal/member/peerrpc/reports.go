package peerrpc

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

	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// ReportTimeout limits the wait for the other members' reports.
	ReportTimeout = 1500 * time.Millisecond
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

// Reports serves this member's reports, and collects those of the others. It is safe for concurrent
// use.
type Reports struct {
	Local *local.Member

	reporters sync.Map // of Reporter, by kind
}

// Register adds the method that serves the reports.
func (r *Reports) Register(mux *Mux) { Handle(mux, ViewService, "Report", r.peerReport) }

// ServeReport registers this member's Reporter for a kind of report.
func (r *Reports) ServeReport(kind string, report Reporter) { r.reporters.Store(kind, report) }

// CollectReports requests a report from every member that has started, including this one. It
// performs no authorization and needs no quorum.
func (r *Reports) CollectReports(ctx context.Context, kind string, query []byte) []Report {
	ctx, cancel := context.WithTimeout(ctx, ReportTimeout)
	defer cancel()
	var out []Report
	for _, m := range r.Local.Members() {
		if !m.Pending() {
			out = append(out, Report{ID: m.ID, Name: m.Name})
		}
	}
	request := wrapperspb.Bytes(append([]byte(kind+"?"), query...))
	var wait sync.WaitGroup
	for i := range out {
		wait.Go(func() { out[i].Data, out[i].Err = r.fetchReport(ctx, out[i].ID, request) })
	}
	wait.Wait()
	return out
}

// Responses is like CollectReports, but returns only the data of the members that respond.
func (r *Reports) Responses(ctx context.Context, kind string) map[group.MemberID][]byte {
	all := make(map[group.MemberID][]byte)
	for _, report := range r.CollectReports(ctx, kind, nil) {
		if report.Err == nil {
			all[report.ID] = report.Data
		}
	}
	return all
}

// Report is like CollectReports for one member.
func (r *Reports) Report(
	ctx context.Context, from group.MemberID, kind, query string,
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, ReportTimeout)
	defer cancel()
	return r.Call(ctx, from, kind, query)
}

// Call is like Report, for a Reporter that waits for a quorum.
func (r *Reports) Call(
	ctx context.Context, from group.MemberID, kind, query string,
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*r.Local.RequestTimeout())
	defer cancel()
	return r.fetchReport(ctx, from, wrapperspb.Bytes([]byte(kind+"?"+query)))
}

func (r *Reports) fetchReport(
	ctx context.Context, id group.MemberID, request *wrapperspb.BytesValue,
) ([]byte, error) {
	if id == r.Local.ID() {
		resp, err := r.peerReport(ctx, request)
		return resp.GetValue(), err
	}
	conn, err := r.Local.Conn(id)
	if err != nil {
		return nil, err
	}
	resp := &wrapperspb.BytesValue{}
	err = conn.Invoke(ctx, "/"+ViewService+"/Report", request, resp,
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
func (r *Reports) peerReport(
	_ context.Context, request *wrapperspb.BytesValue,
) (*wrapperspb.BytesValue, error) {
	kind, query, _ := bytes.Cut(request.Value, []byte("?"))
	reporter, ok := r.reporters.Load(string(kind))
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
