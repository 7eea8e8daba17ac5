package bootstrap

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// Post sends request as JSON to a path on a peer address, and decodes the response. It takes at
// most ProbeTimeout.
func (a PeerClient) Post(ctx context.Context, at, path string, request, response any) error {
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, at+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := a.client(Address{URL: at}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s%s responded with %s", at, path, resp.Status)
	}
	return json.NewDecoder(io.LimitReader(resp.Body, MaxResponseBytes)).Decode(response)
}
