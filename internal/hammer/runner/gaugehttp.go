package runner

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
)

func newClient(config *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{
		TLSClientConfig:    config,
		DisableCompression: true, // compression would add to the CPU usage that is measured
	}}
}

// urlOf returns the base URL of an endpoint, which may lack a scheme.
func urlOf(endpoint string, config *tls.Config) string {
	switch endpoint = strings.TrimSuffix(endpoint, "/"); {
	case strings.Contains(endpoint, "://"):
		return endpoint
	case config != nil:
		return "https://" + endpoint
	}
	return "http://" + endpoint
}

// get returns the body of a GET response. The caller must close it.
func get(ctx context.Context, c *http.Client, at string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		return nil, err
	}
	resp, err := c.Do(req)
	if failed := (*url.Error)(nil); errors.As(err, &failed) {
		err = failed.Err // omit the URL, which lists every requested metric
	}
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, errors.Join(fmt.Errorf("%s: %s", req.URL.Path, resp.Status), resp.Body.Close())
	}
	return resp.Body, nil
}
