package differential

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// httpMasks masks IDs and terms in the gateway's JSON.
var httpMasks = regexp.MustCompile(`"(cluster_id|member_id|raft_term|ID)":"?\d+"?`)

// httpRequest sends an HTTP request to a member and records the status, content type and body.
func (s *script) httpRequest(address, method, path, body string, headers ...string) {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	label := fmt.Sprintf("%s %s %s %v", method, path, body, headers)
	s.record(label, httpResponse(ctx, address, method, path, body, headers))
}

func httpResponse(ctx context.Context, address, method, path, body string,
	headers []string) string {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+address+path,
		strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	for i := 0; i+1 < len(headers); i += 2 {
		if headers[i] == "Host" {
			req.Host = headers[i+1]
		}
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	h := resp.Header
	return fmt.Sprintf("%d %s allow=%q cors=%q %s", resp.StatusCode, h.Get("Content-Type"),
		h.Get("Allow"), h.Get("Access-Control-Allow-Origin"),
		httpMasks.ReplaceAllString(compactJSON(sortedLines(string(answer))), `"$1":N`))
}

// compactJSON removes whitespace from a sequence of JSON messages, because protojson varies it
// between binaries. Other text is returned unchanged.
func compactJSON(text string) string {
	var out strings.Builder
	// For the same reason, an error message may contain a non-breaking space.
	text = strings.ReplaceAll(text, "\u00a0", " ")
	d := json.NewDecoder(strings.NewReader(text))
	for {
		var message json.RawMessage
		if err := d.Decode(&message); errors.Is(err, io.EOF) && out.Len() > 0 {
			return out.String()
		} else if err != nil {
			return text
		}
		var flat bytes.Buffer
		if err := json.Compact(&flat, message); err != nil {
			return text
		}
		fmt.Fprintln(&out, flat.String())
	}
}

// sortedLines sorts the lines of a list of checks, which etcd prints in any order.
func sortedLines(text string) string {
	if !strings.HasPrefix(text, "[") || strings.HasPrefix(text, "[{") {
		return text
	}
	lines := strings.Split(text, "\n")
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func TestHTTPHealth(t *testing.T) {
	compare(t, func(s *script) {
		for _, m := range s.side.cluster.Members {
			for _, path := range []string{
				"/health", "/health?serializable=true",
				"/health?exclude=NOSPACE&serializable=false", "/livez", "/livez?verbose",
				"/livez/serializable_read",
				"/livez/linearizable_read", "/readyz", "/readyz?verbose",
				"/readyz?verbose&exclude=linearizable_read", "/readyz?exclude=nothing",
				"/readyz/linearizable_read?verbose",
				"/readyz/data_corruption", "/readyz/non_learner", "/readyz/nothing", "/version",
			} {
				if path == "/livez/linearizable_read" || path == "/readyz/nothing" {
					s.expectDifference("http-unknown-path")
				}
				s.httpRequest(m.Client, "GET", path, "")
			}
		}
		address := s.side.cluster.Members[0].Client
		for _, path := range []string{"/health", "/livez", "/readyz", "/version", "/debug/vars"} {
			s.httpRequest(address, "POST", path, "")
			s.httpRequest(address, "HEAD", path, "")
			s.httpRequest(address, "OPTIONS", path, "", "Origin", "http://a.example")
		}
		s.httpRequest(address, "GET", "/version", "", "Host", "evil.example", "Origin",
			"http://b.example")
	})
}

func TestHTTPGateway(t *testing.T) {
	compare(t, func(s *script) {
		for _, c := range [][2]string{
			{"/v3/kv/put", `{"key":"Zm9v","value":"YmFy"}`},
			{"/v3/kv/put", `{"key":"Zm9v","value":"YmF6","prev_kv":true}`},
			{"/v3/kv/put", `{"key":"Zm9v","prevKv":true,"value":""}`},
			{"/v3/kv/put", `{"value":"YmFy"}`},
			{"/v3/kv/put", `{"key":"Zm9v","lease":"123"}`},
			{"/v3/kv/put", `{"key":"Zm9v","unknown":[1,2]}`},
			{"/v3/kv/put", `{"key":"not base64!"}`},
			{"/v3/kv/put", `{"key":`},
			{"/v3/kv/put", `[]`},
			{"/v3/kv/put", ``},
			{"/v3beta/kv/range", `{"key":"Zm9v"}`},
			{"/v3/kv/range", `{"key":"Zm9v"}`},
			{"/v3/kv/range", `{"key":"AA==","range_end":"AA==","count_only":true}`},
			{"/v3/kv/range", `{"key":"Zm9v","revision":"1"}`},
			{"/v3/kv/range", `{"key":"Zm9v","revision":"100000"}`},
			{"/v3/kv/range", `{"key":"Zm9v","sort_order":"DESCEND","sort_target":"MOD"}`},
			{
				"/v3/kv/txn",
				`{"compare":[{"result":"EQUAL","target":"VERSION","key":"Zm9v","version":"4"}],"success":[{"request_put":{"key":"YQ==","value":"MQ=="}}],"failure":[{"request_range":{"key":"Zm9v"}}]}`,
			},
			{
				"/v3/kv/txn",
				`{"success":[{"request_put":{"key":"YQ=="}},{"request_put":{"key":"YQ=="}}]}`,
			},
			{"/v3/kv/deleterange", `{"key":"YQ==","prev_kv":true}`},
			{"/v3/kv/compaction", `{"revision":"100000"}`},
			{"/v3/kv/nothing", `{}`},
			{"/v3/nothing", `{}`},
			{"/v3/lease/grant", `{"TTL":"-1"}`},
			{"/v3/lease/grant", `{"ID":"7587848","TTL":"100"}`},
			{"/v3/lease/keepalive", `{"ID":"7587848"}`},
			{"/v3/lease/keepalive", `{"ID":"7587848"}{"ID":"1"}`},
			{"/v3/lease/timetolive", `{"ID":"1"}`},
			{"/v3/lease/leases", `{}`},
			{"/v3/lease/revoke", `{"ID":"7587848"}`},
			{"/v3/lease/revoke", `{"ID":"7587848"}`},
			{"/v3/kv/lease/revoke", `{"ID":"7587848"}`},
			{"/v3/auth/status", `{}`},
			{"/v3/auth/enable", `{}`},
			{"/v3/auth/user/get", `{"name":"nobody"}`},
			{"/v3/maintenance/alarm", `{}`},
		} {
			s.httpRequest(s.side.cluster.Members[0].Client, "POST", c[0], c[1])
		}
		s.httpRequest(s.side.cluster.Members[0].Client, "GET", "/v3/kv/range", "")
	})
}

// TestHTTPWatch reads the first events of a watch over the gateway.
func TestHTTPWatch(t *testing.T) {
	compare(t, func(s *script) {
		s.call(put("w", "1"))
		rev := s.base + 1
		s.record("watch",
			firstMessages(s,
				fmt.Sprintf(`{"create_request":{"key":"dw==","start_revision":"%d"}}`, rev), 2))
		s.record("watch and cancel",
			firstMessages(s,
				`{"create_request":{"key":"dw==","watch_id":"5"}}{"cancel_request":{"watch_id":"5"}}`, 2))
		s.record("watch with an invalid ID",
			firstMessages(s,
				`{"create_request":{"key":"dw==","watch_id":"-5"}}{"cancel_request":{"watch_id":"-5"}}`, 1))
		s.record("watch a compacted revision",
			firstMessages(s, `{"create_request":{"key":"dw==","start_revision":"1"}}`, 2))
	})
}

func firstMessages(s *script, body string, n int) string {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost,
		"http://"+s.side.cluster.Members[0].Client+"/v3/watch", strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text := fmt.Sprintln(resp.StatusCode, resp.Header.Get("Content-Type"))
	d := json.NewDecoder(resp.Body)
	for range n {
		var message json.RawMessage
		if err := d.Decode(&message); err != nil {
			return text + err.Error()
		}
		text += httpMasks.ReplaceAllString(compactJSON(string(message)), `"$1":N`)
	}
	return text
}

func TestHTTPPeerPort(t *testing.T) {
	compare(t, func(s *script) {
		m := s.side.cluster.Members[0]
		s.httpRequest(m.Peer, "GET", "/version", "")
		s.httpRequest(m.Peer, "POST", "/members", "")
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		answer := httpResponse(ctx, m.Peer, "GET", "/members", "", nil)
		_, list, _ := strings.Cut(answer, `cors="" `)
		var members []map[string]any
		if err := json.Unmarshal([]byte(list), &members); err != nil {
			s.record("members", answer)
			return
		}
		var fields []string
		for name := range members[0] {
			fields = append(fields, name)
		}
		slices.Sort(fields)
		s.record("members", fmt.Sprint(len(members), fields, strings.TrimSuffix(answer, list)))
	})
}
