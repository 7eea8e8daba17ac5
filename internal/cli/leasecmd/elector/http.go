package elector

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

// TokenHeader carries the fencing token in every response that names a leader.
const TokenHeader = "Kvorum-Fencing-Token"

// heartbeat is the maximum idle time of an event stream.
const heartbeat = 15 * time.Second

// Handler serves the current leader over HTTP. /leader returns 200 only on the leader, and /events
// streams leadership changes. Any other path returns {"name":"..."} for any method, as Kubernetes'
// old leader-elector did.
func (e *Elector) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/", e.serveName)
	mux.HandleFunc("/leader", e.serveLeader)
	mux.HandleFunc("/events", e.serveEvents)
	return mux
}

func (e *Elector) serveName(w http.ResponseWriter, _ *http.Request) {
	s, _ := e.State()
	respond(w, http.StatusOK, s, struct {
		Name string `json:"name"`
	}{s.Name})
}

// serveLeader serves health probes from load balancers.
func (e *Elector) serveLeader(w http.ResponseWriter, _ *http.Request) {
	s, _ := e.State()
	status := http.StatusOK
	if !s.Leads {
		status = http.StatusServiceUnavailable
	}
	respond(w, status, s, s)
}

func respond(w http.ResponseWriter, status int, s State, body any) {
	text, err := json.Marshal(body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	setToken(w, s)
	w.WriteHeader(status)
	_, _ = w.Write(text)
}

func setToken(w http.ResponseWriter, s State) {
	if s.Token != 0 {
		w.Header().Set(TokenHeader, strconv.FormatInt(s.Token, 10))
	}
}

// serveEvents sends the current state and every change as server-sent events.
func (e *Elector) serveEvents(w http.ResponseWriter, r *http.Request) {
	out := http.NewResponseController(w)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	s, changed := e.State()
	setToken(w, s)
	beat := time.Tick(heartbeat)
	for sent := (*State)(nil); ; {
		if sent == nil || *sent != s {
			text, err := json.Marshal(s)
			if err != nil {
				return
			}
			if _, err := fmt.Fprintf(w, "id: %d\ndata: %s\n\n", s.Token, text); err != nil {
				return
			}
			if out.Flush() != nil {
				return
			}
			now := s
			sent = &now
		}
		select {
		case <-changed:
		case <-beat:
			if _, err := fmt.Fprint(w, ":\n\n"); err != nil || out.Flush() != nil {
				return
			}
		case <-r.Context().Done():
			return
		}
		s, changed = e.State()
	}
}
