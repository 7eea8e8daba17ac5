package console

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// query parses the query parameters of a request. Keys are passed as percent-encoded bytes.
type query struct {
	r   *http.Request
	err error
}

func (q *query) text(name string) string { return q.r.URL.Query().Get(name) }

func (q *query) stale() bool { return isOn(q.text("stale")) }

// isOn reports whether the value of a boolean parameter enables it.
func isOn(value string) bool { return value != "" && value != "0" && value != "false" }

func (q *query) number(name string, fallback, limit int64) int64 {
	text := q.text(name)
	if text == "" {
		return fallback
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || limit > 0 && n > limit {
		q.err = fmt.Errorf("%s=%s: expected a non-negative integer", name, text)
		if limit > 0 {
			q.err = fmt.Errorf("%s=%s: expected an integer from 0 to %d", name, text, limit)
		}
	}
	return n
}

// limit returns the limit parameter, raised to at least one.
func (q *query) limit(fallback, limit int64) int {
	return int(max(q.number("limit", fallback, limit), 1))
}

// numbers parses a comma-separated list of at most limit integers.
func (q *query) numbers(name string, limit int) (out []int64) {
	text := q.text(name)
	if text == "" {
		return nil
	}
	for _, part := range strings.SplitN(text, ",", limit) {
		n, err := strconv.ParseInt(part, 10, 64)
		if err != nil {
			q.err = fmt.Errorf("%s=%s: expected at most %d comma-separated integers", name, text,
				limit)
		}
		out = append(out, n)
	}
	return out
}

func (q *query) time(name string) time.Time {
	at, err := time.Parse(time.RFC3339, q.text(name))
	if err != nil {
		q.err = fmt.Errorf("%s=%s: expected a time such as 2026-12-20T14:03:00Z", name,
			q.text(name))
	}
	return at
}

// jsonHandler returns a handler that writes the result or the error of serve as JSON.
func jsonHandler(serve func(*query) (any, error)) http.Handler {
	return rest.WithCaller(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := &query{r: r}
		out, err := serve(q)
		switch {
		case q.err != nil:
			fail(w, http.StatusBadRequest, "bad_request", q.err.Error())
		case errors.Is(err, keys.ErrNoHistory):
			fail(w, http.StatusGone, "no_history", err.Error())
		case errors.Is(err, keys.ErrArchiveRead):
			fail(w, http.StatusServiceUnavailable, "unreadable", err.Error())
		case err != nil:
			rest.Fail(w, err)
		default:
			w.Header().Set("Content-Type", "application/json")
			_ = terminal.PrintJSON(w, out)
		}
	}))
}

// list maps a slice. The result is never nil, so that it is encoded as [] rather than null.
func list[A, B any](all []A, of func(A) B) []B {
	out := make([]B, len(all))
	for i, one := range all {
		out[i] = of(one)
	}
	return out
}
