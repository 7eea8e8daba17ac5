package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/kv/auth"
)

const (
	snapshotPath = dataPath + "snapshot"
	// ticketTTL is how long a ticket stays valid, and maxTickets limits the unused ones.
	ticketTTL  = 30 * time.Second
	maxTickets = 16
	// downloadTimeout limits the time that a client may take to read one chunk of a snapshot.
	downloadTimeout = time.Minute
)

// tickets holds single-use tickets for snapshot downloads. A browser streams a download to disk
// only if it follows a link, and a link cannot carry an Authorization header. The ticket in the
// link stands for the credentials of the request that obtained it. It is safe for concurrent use.
type tickets struct {
	mu     sync.Mutex
	unused map[string]ticket
}

type ticket struct {
	caller  auth.Caller
	expires time.Time
}

func (t *tickets) issue(caller auth.Caller) (string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(t.unused, func(_ string, old ticket) bool { return now.After(old.expires) })
	if len(t.unused) == maxTickets {
		return "", &rejection{http.StatusTooManyRequests, "overloaded", fmt.Sprintf(
			"%d snapshot downloads have not started yet: retry in %v", maxTickets, ticketTTL)}
	}
	if t.unused == nil {
		t.unused = make(map[string]ticket)
	}
	id := rand.Text()
	t.unused[id] = ticket{caller, now.Add(ticketTTL)}
	return id, nil
}

func (t *tickets) redeem(id string) (caller auth.Caller, valid bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	found, ok := t.unused[id]
	delete(t.unused, id)
	return found.caller, ok && !time.Now().After(found.expires)
}

func (h *handler) issueSnapshotTicket(ctx context.Context, _ *struct{}) (map[string]string, error) {
	id, err := h.tickets.issue(auth.CallerFrom(ctx))
	return map[string]string{"ticket": id}, err
}

// serveSnapshot streams a snapshot of this member's database, in the format of "kvorum snapshot
// save".
func (h *handler) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	caller := rest.CallerOf(r)
	if query := r.URL.Query(); query.Has("ticket") {
		var valid bool
		if caller, valid = h.tickets.redeem(query.Get("ticket")); !valid {
			fail(w, http.StatusUnauthorized, "unauthenticated",
				"the download link has expired or was already used: start the download again")
			return
		}
	}
	ctx := auth.WithCaller(auth.WithRoute(r.Context(), r.Method+" "+snapshotPath), caller)
	err := h.member.Auth.RequireAdmin(ctx)
	if err == nil && h.cfg.ReadOnly {
		err = errReadOnly
	}
	started := false
	if err == nil && r.Method != http.MethodHead {
		control := http.NewResponseController(w)
		err = h.member.Snapshots.Snapshot(ctx, func(chunk *pb.SnapshotResponse) error {
			if !started {
				started = true
				setDownloadHeaders(w.Header(), uint64(len(chunk.Blob))+chunk.RemainingBytes)
			}
			_ = control.SetWriteDeadline(time.Now().Add(downloadTimeout))
			_, err := w.Write(chunk.Blob)
			return err
		})
	}
	// After a later error the body is shorter than its Content-Length, so the download fails.
	if err != nil && !started {
		failAction(w, err)
	}
}

func setDownloadHeaders(h http.Header, databaseBytes uint64) {
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Length", strconv.FormatUint(databaseBytes+sha256.Size, 10))
	h.Set("Content-Disposition",
		`attachment; filename="kvorum-`+time.Now().UTC().Format("20060102-150405")+`.db"`)
	h.Set("X-Accel-Buffering", "no")
}
