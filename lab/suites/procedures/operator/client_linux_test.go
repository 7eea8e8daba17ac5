package operator

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// Timeouts end the requests to members without a quorum. No rule depends on a single request.
const (
	requestTimeout = 5 * time.Second
	// recentTimeout is for reads from a member that need not serve, but did at the previous read.
	// idleTimeout is for those that did not.
	recentTimeout = 1500 * time.Millisecond
	idleTimeout   = 400 * time.Millisecond
)

// token returns 40 bytes that identify a write in any file.
func token(w WriteID) string {
	sum := sha256.Sum256(fmt.Append(nil, w))
	return base64.RawURLEncoding.EncodeToString(sum[:30])
}

// call sends a request as JSON, or a GET request if it is nil.
func (s *site) call(ctx context.Context, m int, path string, request, response any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	method, body := http.MethodGet, []byte(nil)
	if request != nil {
		method = http.MethodPost
		body, _ = json.Marshal(request) // maps of bytes and booleans
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.machines[m].Client+path,
		bytes.NewReader(body))
	if err != nil {
		return err
	}
	text, err := s.machines[m].Do(req)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(text), response)
}

func (s *site) put(ctx context.Context, m int, key string, value []byte) error {
	return s.call(ctx, m, "/v3/kv/put", map[string]any{"key": []byte(key), "value": value},
		new(struct{}))
}

// reading is a view with what only the runner needs.
type reading struct {
	View
	voters, learners int
	names            []string // of the members
	id               string
	isLearner        bool
	conflict         bool  // see Oracle.Observe
	err              error // why the machine does not serve
}

// read returns which of the writes up to last a machine has. If the machine has no quorum, the read
// is serializable.
func (s *site) read(ctx context.Context, m int, last WriteID, timeout time.Duration) (r reading) {
	linearizable, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var keys struct{ KVs []struct{ Key []byte } }
	var list struct {
		Members []struct {
			ID, Name  string
			PeerURLs  []string
			IsLearner bool
		}
	}
	request := map[string]any{"key": []byte("w/"), "range_end": []byte("w0")}
	if r.err = s.call(linearizable, m, "/v3/kv/range", request, &keys); r.err == nil {
		r.err = s.call(linearizable, m, "/v3/cluster/member/list", struct{}{}, &list)
	} else {
		request["serializable"] = true
		_ = s.call(ctx, m, "/v3/kv/range", request, &keys) // nothing is learned if it fails
	}
	r.Machine, r.Serves = m, r.err == nil
	for w := WriteID(1); w <= last; w++ {
		key := "w/" + token(w)
		for _, kv := range keys.KVs {
			if string(kv.Key) == key {
				r.Writes = append(r.Writes, w)
			}
		}
	}
	for _, member := range list.Members {
		if r.names = append(r.names, member.Name); member.IsLearner {
			r.learners++
		} else {
			r.voters++
		}
		for i, machine := range s.machines {
			if slices.Contains(member.PeerURLs, "http://"+machine.Peer) {
				r.Members |= only(i)
				if i == m {
					r.id, r.isLearner = member.ID, member.IsLearner
				}
			}
		}
	}
	return r
}

// witnessView is the witness according to one member.
type witnessView struct {
	State   string
	Engaged bool
}

func (s *site) witness(ctx context.Context, m int) (witnessView, error) {
	var view struct{ Witness witnessView }
	err := s.call(ctx, m, "/console/v1/cluster", nil, &view)
	return view.Witness, err
}

func (s *site) replaceWitness(ctx context.Context, m int) error {
	if s.Host {
		request := map[string]any{"value": []byte(s.witnessLocation())}
		return s.call(ctx, m, "/witness/replace", request, new(struct{}))
	}
	return s.kvorum(ctx, m, "witness", "replace", s.witnessLocation(),
		"--endpoints="+s.machines[m].Client)
}

// witnessIdle returns an error unless the machines report a healthy witness that is not engaged.
func (s *site) witnessIdle(ctx context.Context, machines Machines) error {
	for _, m := range machines.list() {
		w, err := s.witness(ctx, m)
		if err != nil {
			return err
		}
		if w.Engaged || w.State != "healthy" {
			return fmt.Errorf("%s reports the witness as %+v", only(m), w)
		}
	}
	return nil
}

// status runs "kvorum status" against the first of the members. A program on package host has no
// such command, so only its witness is checked.
func (s *site) status(ctx context.Context, members Machines) error {
	m := members.list()[0]
	switch {
	case !s.Host:
		err := s.kvorum(ctx, m, "status", "--endpoints="+s.machines[m].Client)
		if err == nil && s.hasWitness() && members.count() == 2 {
			if w, _ := s.witness(ctx, m); w.State == "pending" { // a failed request shows nothing
				check(violation(WitnessVotes, "it succeeds on %s", only(m)))
			}
		}
		return err
	case s.hasWitness() && members.count() == 2:
		return s.witnessIdle(ctx, members)
	}
	return nil
}
