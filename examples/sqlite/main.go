package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"log"
	"net/http"
	"time"

	"github.com/kvorum/kvorum/host"
)

const (
	maxRequestBytes = 1 << 20
	requestTimeout  = 5 * time.Second
)

func main() {
	cfg := host.Config{
		State: host.OnEngine(&engine{}), ServeBackups: true, MemoryBudgetBytes: 128 << 20,
		HTTPHandlers: func(m *host.Member, mux *http.ServeMux) {
			mux.Handle("POST /execute", handle(m.Propose))
			mux.Handle("POST /query", handle(m.Query))
		},
	}
	cfg.AddFlags(flag.CommandLine)
	cfg.AddAccessFlags(flag.CommandLine)
	cfg.AddArchiveFlags(flag.CommandLine, nil)
	flag.Parse()
	if err := host.Run(cfg); err != nil {
		log.Fatal(err)
	}
}

// handle passes the body of a request to call, which works on any member.
func handle(call func(context.Context, []byte) ([]byte, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequestBytes))
		if err != nil {
			writeError(w, http.StatusBadRequest, err)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		result, err := call(host.WithIdempotencyKey(ctx, r.Header.Get("Idempotency-Key")), body)
		switch _, rejected := errors.AsType[*host.Rejected](err); {
		case err == nil:
			_, _ = w.Write(append(result, '\n'))
		case rejected:
			writeError(w, http.StatusBadRequest, err)
		case errors.Is(err, host.ErrCommandMismatch):
			writeError(w, http.StatusUnprocessableEntity, errors.New(
				"this Idempotency-Key was used for a different request: choose a new key"))
		case errors.Is(err, host.ErrUnknown):
			writeError(w, http.StatusGatewayTimeout, err)
		default:
			writeError(w, http.StatusServiceUnavailable, err)
		}
	}
}

func writeError(w http.ResponseWriter, code int, err error) {
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": err.Error()})
}
