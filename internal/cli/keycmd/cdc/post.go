package cdc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// postTimeout is how long a consumer may take to acknowledge a request.
	postTimeout = 30 * time.Second
	// minBackoff is the delay after the first failure. The delay doubles after each further
	// failure, up to maxBackoff.
	minBackoff, maxBackoff = 100 * time.Millisecond, 30 * time.Second
	// responseBytes is how much of an error response is read, and shownBytes how much of
	// it is logged after secrets are removed.
	responseBytes, shownBytes = 16 << 10, 200

	// tokenHeader carries the fencing token of the delivering process.
	tokenHeader = "Kvorum-Fencing-Token"
)

// errTooLarge is a response with status 413.
var errTooLarge = errors.New("413 Content Too Large")

// post is a target that sends lines to a URL and retries until the response is 2xx.
type post struct {
	url      *url.URL
	headers  headers
	splitter splitter
	client   *http.Client
	token    int64  // fencing token; 0 if there is none
	name     string // name of the feed
	note     func(format string, args ...any)
}

func newPost(u *url.URL, f Flags, note func(string, ...any)) *post {
	return &post{
		url: u, headers: f.headers(), splitter: newSplitter(f.MaxPostBytes), note: note,
		client: &http.Client{
			Timeout: postTimeout, Transport: http.DefaultTransport.(*http.Transport).Clone(),
			// A redirected POST becomes a GET, whose response does not acknowledge the lines.
			CheckRedirect: func(*http.Request, []*http.Request) error {
				return http.ErrUseLastResponse
			},
		},
	}
}

func (p *post) deliver(ctx context.Context, lines []byte) error {
	backoff, failing := wait.Backoff{Min: minBackoff, Max: maxBackoff}, false
	for len(lines) > 0 {
		body := p.splitter.next(lines)
		err := p.once(ctx, body)
		switch {
		case err == nil:
			if failing {
				p.note("delivery to %s has resumed", p.shownURL())
			}
			p.splitter.accepted(body)
			lines, failing = lines[len(body):], false
			backoff.Reset()
			continue
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errTooLarge) && p.splitter.rejected(body):
			p.note("%s rejected %d bytes with %v; splitting the batch", p.shownURL(), len(body),
				err)
			continue
		case errors.Is(err, errTooLarge):
			err = fmt.Errorf("%w for a single line, which cannot be split; raise the consumer's "+
				"limit to at least %d bytes", err, len(body))
		}
		pause := backoff.Next()
		p.note("delivery to %s failed: %v; retrying in %v", p.shownURL(), err, pause)
		if !wait.For(ctx, pause) {
			return ctx.Err()
		}
		failing = true
	}
	return nil
}

// shownURL returns the URL without the user info and the query, which may contain secrets.
func (p *post) shownURL() string {
	u := *p.url
	u.User, u.RawQuery = nil, ""
	return u.String()
}

func (p *post) once(ctx context.Context, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url.String(),
		bytes.NewReader(body))
	if err != nil {
		return err
	}
	if req.Header, err = p.headers.load(); err != nil {
		return err
	}
	secrets := newRedactor(p.url, req.Header)
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	req.Header.Set("Content-Type", cmp.Or(req.Header.Get("Content-Type"), "application/x-ndjson"))
	if p.token != 0 {
		req.Header.Set(tokenHeader, strconv.FormatInt(p.token, 10))
	}
	resp, err := p.client.Do(req)
	if err != nil {
		if failed := (*url.Error)(nil); errors.As(err, &failed) {
			err = failed.Err // the caller already prints the URL
		}
		return errors.New(secrets.redact(err.Error()))
	}
	defer resp.Body.Close()
	return p.responseError(resp, secrets)
}

// responseError returns nil if resp acknowledges the request, and the reason otherwise.
func (p *post) responseError(resp *http.Response, secrets redactor) error {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, responseBytes))
	switch to, err := resp.Location(); {
	case resp.StatusCode/100 == 2:
		return nil
	case resp.StatusCode == http.StatusRequestEntityTooLarge:
		return errTooLarge
	case resp.StatusCode/100 == 3 && err == nil:
		to.User = nil
		// The feed's name is derived from the URL by default. With a different name, the feed would
		// lose its position and skip the undelivered changes.
		return fmt.Errorf("the response is %s, a redirect to %s; pass that URL to --to, with "+
			"--name '%s' to keep the position", resp.Status, secrets.redact(to.String()), p.name)
	}
	text := strings.Join(strings.Fields(secrets.redact(string(body))), " ")
	if text != "" {
		text = " (" + text[:min(len(text), shownBytes)] + ")"
	}
	if resp.StatusCode == http.StatusUnauthorized {
		text += "; set the consumer's credentials with --header-file"
	}
	return fmt.Errorf("the response is %s%s", resp.Status, text)
}

func (p *post) check() error { return nil }

func (p *post) Close() error {
	p.client.CloseIdleConnections()
	return nil
}
