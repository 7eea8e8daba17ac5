package rest

import (
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// NewRaftexample returns a handler with the HTTP API of etcd's raftexample, for use on a separate
// listener. PUT and GET accept any path, and the key is the raw request URI, including the leading
// slash and the query. Unlike the original, it acknowledges a PUT only after the commit, reads
// linearizably, and returns 503 when it cannot. POST /<id> with a peer URL adds a member, and
// DELETE /<id> removes one. With authentication enabled it requires the root role, because this API
// has no notion of roles.
func NewRaftexample(m *Member) http.Handler {
	return OnlyRoot(m.Auth, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer r.Body.Close()
		key := []byte(r.RequestURI)
		switch r.Method {
		case http.MethodPut:
			value, err := readBody(w, r, m)
			if err != nil {
				if f := toAPIError(err); f.status != http.StatusBadRequest {
					writeError(w, f)
				} else {
					http.Error(w, "Failed on PUT", http.StatusBadRequest)
				}
				return
			}
			if _, err := m.Keys.Put(r.Context(),
				&pb.PutRequest{Key: key, Value: value}); err != nil {
				raftexampleError(w, m, err)
				return
			}
			w.WriteHeader(http.StatusNoContent)
		case http.MethodGet:
			resp, err := m.Keys.Range(r.Context(), &pb.RangeRequest{Key: key})
			switch {
			case err != nil:
				raftexampleError(w, m, err)
			case len(resp.Kvs) == 0:
				http.Error(w, "Failed to GET", http.StatusNotFound)
			default:
				_, _ = w.Write(resp.Kvs[0].Value)
			}
		case http.MethodPost, http.MethodDelete:
			changeMembers(w, r, m)
		default:
			for _, method := range []string{
				http.MethodPut, http.MethodGet, http.MethodPost, http.MethodDelete,
			} {
				w.Header().Add("Allow", method)
			}
			http.Error(w, "Method not allowed", http.StatusMethodNotAllowed)
		}
	}))
}

func raftexampleError(w http.ResponseWriter, m *Member, err error) {
	setLeader(w, m)
	writeError(w, toAPIError(err))
}
