package crlexchange

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// Path is the route on the peer port.
const Path = "/revocations"

const (
	// pollInterval is how often the files are checked, and a failed exchange is retried.
	pollInterval = 500 * time.Millisecond
	// refreshInterval is the interval between exchanges with a peer while nothing changes.
	refreshInterval = time.Minute
	// maxMessageBytes limits a request and a response. An entry takes about 50 bytes.
	maxMessageBytes = 16 << 20
)

// Config configures an Exchange.
type Config struct {
	// Lists has the lists for "client" and for "peer" certificates. Either may be absent.
	Lists map[string]*tlsconfig.SharedLists
	// Seeds are peer URLs from the configuration, which are used until Attach is called.
	Seeds  []string
	Client bootstrap.PeerClient
	// File stores the lists and the peer URLs.
	FS     vfs.FS
	File   string
	Logger *slog.Logger
}

// message is a request and a response: lists in DER, under the keys of Config.Lists.
type message map[string][][]byte

// Exchange keeps a machine's lists in step with those of its peers. It is safe for concurrent use.
type Exchange struct {
	cfg  Config
	file *stateFile // belongs to run
	stop context.CancelFunc
	wait sync.WaitGroup

	mu sync.Mutex
	// members returns the URLs of the other members. It is nil until Attach is called.
	members func() []string
	peers   map[string]*peer // by URL
}

// peer is the state of the exchange with one URL.
type peer struct {
	busy bool
	// version identifies the lists that were last delivered, at the time delivered.
	version   uint64
	delivered time.Time
}

// Start adopts the stored lists and those of the reachable peers, which takes at most
// bootstrap.ProbeTimeout. The exchange then continues until Close is called.
func Start(cfg Config) *Exchange {
	ctx, stop := context.WithCancel(context.Background())
	x := &Exchange{cfg: cfg, stop: stop, peers: make(map[string]*peer)}
	x.file = &stateFile{fs: cfg.FS, path: cfg.File, log: cfg.Logger}
	stored := x.file.load()
	x.adopt(stored.Lists)
	seeds := slices.Concat(cfg.Seeds, stored.Peers)
	x.startDueExchanges(ctx, seeds)
	x.wait.Wait()
	x.wait.Go(func() { x.run(ctx, seeds) })
	return x
}

// Attach provides the peer URLs of the other members, once the member has opened its data
// directory. Nothing is written before, because the directory's volume may not be mounted yet.
func (x *Exchange) Attach(members func() []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.members = members
}

// Close stops the exchange and waits for its goroutines. It may be called more than once.
func (x *Exchange) Close() {
	x.stop()
	x.wait.Wait()
}

func (x *Exchange) run(ctx context.Context, seeds []string) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
		for _, lists := range x.cfg.Lists {
			_ = lists.Reload() // a health finding reports the error
		}
		x.mu.Lock()
		members := x.members
		x.mu.Unlock()
		urls := seeds
		if members != nil {
			urls = members()
			x.save(urls)
		}
		if ctx.Err() != nil { // only now, so that the latest lists are saved
			return
		}
		x.startDueExchanges(ctx, urls)
	}
}

func (x *Exchange) save(urls []string) {
	if !x.file.isLoaded { // overwriting it could lose a revocation
		x.adopt(x.file.load().Lists)
	}
	lists, version := x.current()
	x.file.save(state{Lists: lists, Peers: urls}, version)
}

// startDueExchanges does not wait, so that an unreachable peer does not delay the others.
func (x *Exchange) startDueExchanges(ctx context.Context, urls []string) {
	lists, version := x.current()
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.peers, func(url string, _ *peer) bool { return !slices.Contains(urls, url) })
	for _, url := range urls {
		if strings.HasPrefix(url, "unix") { // bootstrap.PeerClient supports only TCP
			continue
		}
		if x.peers[url] == nil {
			x.peers[url] = new(peer)
		}
		p := x.peers[url]
		// A member that waits for its cluster does not serve Path, but its logical clusters have
		// clients. It therefore polls.
		isWaiting := x.members == nil
		isDue := isWaiting || p.version != version || time.Since(p.delivered) >= refreshInterval
		if isDue && !p.busy {
			p.busy = true
			x.wait.Go(func() { x.exchangeWith(ctx, url, p, lists, version) })
		}
	}
}

func (x *Exchange) exchangeWith(
	ctx context.Context, url string, p *peer, lists message, version uint64,
) {
	var response message
	err := x.cfg.Client.PostUpTo(ctx, url, Path, maxMessageBytes, lists, &response)
	if err == nil {
		x.adopt(response)
	} else {
		// An unreachable member and a difference between the lists each have a health finding.
		x.cfg.Logger.Debug("failed to exchange revocation lists", "peer-url", url, "error", err)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	p.busy = false
	// A peer without the setting needs a restart to get it, and then starts the exchange itself.
	if err == nil || errors.Is(err, bootstrap.ErrNoRoute) {
		p.version, p.delivered = version, time.Now()
	}
}

// ServeHTTP serves Path.
func (x *Exchange) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request message
	body := http.MaxBytesReader(w, r.Body, maxMessageBytes)
	if err := json.NewDecoder(body).Decode(&request); err != nil {
		http.Error(w, "invalid request: "+err.Error(), http.StatusBadRequest)
		return
	}
	x.adopt(request)
	response, _ := x.current()
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(response) // the peer retries
}

func (x *Exchange) adopt(m message) {
	for kind, lists := range x.cfg.Lists {
		lists.Adopt(m[kind])
	}
}

// current returns the lists, and a number that grows whenever they change.
func (x *Exchange) current() (m message, version uint64) {
	m = make(message)
	for kind, lists := range x.cfg.Lists {
		all, changes := lists.Lists()
		m[kind] = all
		version += changes
	}
	return m, version
}
