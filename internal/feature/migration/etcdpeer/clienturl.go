package etcdpeer

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
)

// The requests in this file go to a client URL of etcd, which serves them without credentials.

// maxListingBytes limits the metrics and the list of v2 keys.
const maxListingBytes = 8 << 20

// Alarms returns the alarms that the health endpoint reports. The list is nil only after an error.
func (c *Client) Alarms(ctx context.Context, clientURL string) ([]string, error) {
	r, err := c.get(ctx, clientURL, "/health")
	if err != nil {
		return nil, err
	}
	var result struct{ Health, Reason string }
	if json.Unmarshal(r.body, &result) != nil || result.Health == "" {
		return nil, r.unexpected()
	}
	if strings.HasPrefix(result.Reason, "ALARM") {
		return []string{result.Reason}, nil
	}
	return []string{}, nil
}

// DatabaseBytes returns the size of a member's database file.
func (c *Client) DatabaseBytes(ctx context.Context, clientURL string) (int64, error) {
	req, err := newRequest(ctx, http.MethodGet, clientURL, "/metrics", nil)
	if err != nil {
		return 0, err
	}
	r, err := c.do(req, maxListingBytes)
	if err != nil {
		return 0, err
	}
	_, rest, _ := bytes.Cut(r.body, []byte("\netcd_mvcc_db_total_size_in_bytes "))
	text, _, _ := bytes.Cut(rest, []byte("\n"))
	size, err := strconv.ParseFloat(string(text), 64)
	if err != nil || !(size > 0 && size < 1<<50) {
		return 0, r.unexpected()
	}
	return int64(size), nil
}

// v2Node is a key or a directory in a response of the v2 API.
type v2Node struct {
	Key   string
	Dir   bool
	Nodes []v2Node
}

// FirstV2Key returns a key of the v2 store, or "" if there is none. Directories do not count. It
// fails unless the member runs with --enable-v2.
func (c *Client) FirstV2Key(ctx context.Context, clientURL string) (string, error) {
	req, err := newRequest(ctx, http.MethodGet, clientURL, "/v2/keys/", nil)
	if err != nil {
		return "", err
	}
	req.URL.RawQuery = "recursive=true"
	r, err := c.do(req, maxListingBytes)
	if err != nil {
		return "", err
	}
	var result struct{ Node v2Node }
	if r.status != http.StatusOK || json.Unmarshal(r.body, &result) != nil {
		return "", r.unexpected()
	}
	for nodes := result.Node.Nodes; len(nodes) > 0; nodes = append(nodes[1:], nodes[0].Nodes...) {
		if !nodes[0].Dir {
			return nodes[0].Key, nil
		}
	}
	return "", nil
}
