package grpcserver

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Pre-encoded header blocks. They do not use the HPACK dynamic table, so they are valid on every
// connection.
var (
	okHeaders = encodeBlock(okStatus, hpack.HeaderField{
		Name: "content-type", Value: "application/grpc",
	})
	okTrailers = encodeBlock(statusFields(status.New(codes.OK, ""))...)
)

// okStatus has an entry in the HPACK static table.
var okStatus = hpack.HeaderField{Name: ":status", Value: "200"}

// encodeBlock encodes fields without the dynamic table.
func encodeBlock(fields ...hpack.HeaderField) []byte {
	var b bytes.Buffer
	e := hpack.NewEncoder(&b)
	for _, f := range fields {
		f.Sensitive = f != okStatus // encode as a never-indexed literal
		_ = e.WriteField(f)         // writing to a bytes.Buffer cannot fail
	}
	return b.Bytes()
}

// metadataFields converts a call's metadata to header fields. Binary values are base64-encoded.
func metadataFields(md metadata.MD) []hpack.HeaderField {
	var fields []hpack.HeaderField
	for name, values := range md {
		if reserved(name) {
			continue
		}
		for _, v := range values {
			if strings.HasSuffix(name, binarySuffix) {
				v = base64.RawStdEncoding.EncodeToString([]byte(v))
			}
			fields = append(fields, hpack.HeaderField{Name: strings.ToLower(name), Value: v})
		}
	}
	return fields
}

const binarySuffix = "-bin"

// reserved reports whether name is a header that metadata must not set.
func reserved(name string) bool {
	return strings.HasPrefix(name, ":") || strings.HasPrefix(name, "grpc-") &&
		name != "grpc-trace-bin" || name == "content-type" || name == "te"
}

// statusFields converts a gRPC status to trailer fields. Like grpc-go, it sends grpc-message even
// if it is empty: the Erlang client eetcd recognizes a won election only by both fields.
func statusFields(st *status.Status) []hpack.HeaderField {
	fields := []hpack.HeaderField{
		{Name: "grpc-status", Value: strconv.Itoa(int(st.Code()))},
		{Name: "grpc-message", Value: encodeMessage(st.Message())},
	}
	if p := st.Proto(); len(p.GetDetails()) > 0 {
		if b, err := proto.Marshal(p); err == nil {
			fields = append(fields, hpack.HeaderField{
				Name: "grpc-status-details-bin", Value: base64.RawStdEncoding.EncodeToString(b),
			})
		}
	}
	return fields
}

// encodeMessage percent-encodes a status message as the gRPC specification requires.
func encodeMessage(s string) string {
	plain := func(c byte) bool { return c >= ' ' && c <= '~' && c != '%' }
	for i := range len(s) {
		if !plain(s[i]) {
			var b strings.Builder
			for i := range len(s) {
				if plain(s[i]) {
					b.WriteByte(s[i])
				} else {
					fmt.Fprintf(&b, "%%%02X", s[i])
				}
			}
			return b.String()
		}
	}
	return s
}

// request holds the parsed headers of a call.
type request struct {
	method, path, contentType string
	// the compressor's name, or "" for uncompressed messages
	encoding      string
	timeout       time.Duration // 0 if not given
	contentLength int64         // -1 if not given
	md            metadata.MD
	// sizeBytes is the header list size as HTTP/2 defines it, which can be much larger than the
	// compressed block.
	sizeBytes int
	err       error               // set if a header is invalid
	plain     []hpack.HeaderField // all fields, if the request is for the HTTP handler
	// coalesce is set if the client is grpc-go, which accepts several messages in one DATA frame
	// and any split between frames.
	coalesce bool
}

// noRequest is the placeholder for a stream whose headers have not been parsed.
var noRequest = request{contentLength: -1}

// parseRequest parses the headers of a gRPC request that has passed HTTP/2 validation.
func parseRequest(fields []hpack.HeaderField) *request {
	r := &request{contentLength: -1, md: make(metadata.MD, 4)}
	for _, f := range fields {
		r.sizeBytes += int(f.Size())
		switch f.Name {
		case ":method":
			r.method = f.Value
		case ":path":
			r.path = f.Value
		case ":authority":
			if f.Value != "" {
				r.md[f.Name] = []string{f.Value}
			}
		case ":scheme", "te", "grpc-accept-encoding":
		case "user-agent":
			r.coalesce = strings.HasPrefix(f.Value, "grpc-go/") ||
				strings.HasPrefix(f.Value, "kvorum-client/") // also based on grpc-go
			r.add(f)
		case "content-type":
			r.contentType = f.Value
		case "content-length":
			if r.setContentLength(f.Value); r.err != nil {
				return r
			}
		case "grpc-encoding":
			if f.Value != "identity" {
				r.encoding = f.Value
			}
		case "grpc-timeout":
			d, err := parseTimeout(f.Value)
			if err != nil {
				r.err = err
				return r
			}
			r.timeout = d
		default:
			if r.add(f); r.err != nil {
				return r
			}
		}
	}
	if host := r.md["host"]; len(host) > 0 { // HTTP/1's name for :authority
		if len(r.md[":authority"]) == 0 {
			r.md[":authority"] = host
		}
		delete(r.md, "host")
	}
	return r
}

func (r *request) setContentLength(text string) {
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		r.err = fmt.Errorf("malformed content-length %q", text)
		return
	}
	r.contentLength = int64(n)
}

// add adds a field to the metadata.
func (r *request) add(f hpack.HeaderField) {
	v := f.Value
	if strings.HasSuffix(f.Name, binarySuffix) {
		b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(v, "="))
		if err != nil {
			r.err = fmt.Errorf("malformed binary metadata %q in header %q: %w", v, f.Name, err)
			return
		}
		v = string(b)
	}
	r.md[f.Name] = append(r.md[f.Name], v)
}

// isGRPC reports whether a content type denotes gRPC with protobuf messages.
func isGRPC(contentType string) bool {
	rest, ok := strings.CutPrefix(contentType, "application/grpc")
	return ok && (rest == "" || rest == "+proto" || rest[0] == ';')
}

var timeoutUnits = map[byte]time.Duration{
	'n': time.Nanosecond, 'u': time.Microsecond, 'm': time.Millisecond, 'S': time.Second,
	'M': time.Minute, 'H': time.Hour,
}

// parseTimeout parses a grpc-timeout value: at most eight digits and a unit.
func parseTimeout(s string) (time.Duration, error) {
	bad := fmt.Errorf("malformed grpc-timeout %q", s)
	if len(s) < 2 || len(s) > 9 {
		return 0, bad
	}
	unit, ok := timeoutUnits[s[len(s)-1]]
	n, err := strconv.ParseUint(s[:len(s)-1], 10, 63)
	if !ok || err != nil {
		return 0, bad
	}
	if n > uint64((1<<63-1)/unit) {
		return 1<<63 - 1, nil
	}
	return max(time.Duration(n)*unit, 1), nil
}

// httpStatus returns the HTTP error status for a request that is not valid gRPC, or "" for a valid
// one.
func httpStatus(r *request) string {
	switch {
	case r.method != "POST":
		return "405"
	case !isGRPC(r.contentType):
		return "415"
	}
	return ""
}

// malformed reports whether a request has a forbidden header or lacks a required one (RFC 9113,
// 8.2.2 and 8.3.1). The Framer performs the other checks.
func malformed(fields []hpack.HeaderField) bool {
	method, scheme, path := 0, 0, 0
	for _, f := range fields {
		switch f.Name {
		case ":method":
			method++
		case ":scheme":
			scheme++
		case ":path":
			if path++; f.Value == "" {
				return true
			}
		case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
			return true
		case "te":
			if f.Value != "trailers" {
				return true
			}
		}
	}
	return method != 1 || scheme != 1 || path != 1
}

// toStatus converts a handler's error to a gRPC status.
func toStatus(err error) *status.Status {
	if err == nil {
		return nil
	}
	if st, ok := status.FromError(err); ok {
		return st
	}
	if st := status.FromContextError(err); st.Code() != codes.Unknown {
		return st
	}
	return status.New(codes.Unknown, err.Error())
}
