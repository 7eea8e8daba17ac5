package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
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
	"github.com/kvorum/kvorum/internal/util/wait"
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
	Seeds []string
	// Client must not apply Lists. Only a handshake shows that a revoked certificate is a voter's.
	Client bootstrap.PeerClient
	// CertFile and ClientCertFile are the member's own peer certificates. Either may be "".
	CertFile, ClientCertFile string
	// File stores the lists and the peer URLs.
	FS   vfs.FS
	File string
	// Restored, if set, returns the lists of the backup from which the member was restored.
	Restored func() [][]byte
	Logger   *slog.Logger
}

// Member is the running member. Its methods must be safe for concurrent use.
type Member interface {
	// Peers returns the other members, and whether this one is a voter.
	Peers() (others []Peer, isVoter bool)
	// Replicated returns the lists in the replicated state.
	Replicated() [][]byte
	// Replicate replaces those lists. It does nothing unless the member is the leader.
	Replicate(ctx context.Context, lists [][]byte) error
}

// Peer is another member.
type Peer struct {
	Name    string
	URLs    []string
	IsVoter bool
}

// Exchange keeps a machine's lists in step with those of its peers. It is safe for concurrent use.
type Exchange struct {
	cfg  Config
	file *stateFile // belongs to the caller of poll
	stop context.CancelFunc
	wait sync.WaitGroup

	// mu is acquired before the locks of Config.Lists.
	mu sync.Mutex
	// member is nil until Attach is called.
	member Member
	links  map[string]*link // by URL
	// deferred names the voters that are admitted although they are revoked.
	deferred []string
	// backupErr is the reason why the replicated state cannot have the lists, or nil.
	backupErr error
}

// link is the state of the exchange with one URL.
type link struct {
	busy bool
	// version identifies the lists that were last delivered, at the time delivered.
	version   uint64
	delivered time.Time

	// server is the chain that the URL presented in the latest attempt, or nil if there was no
	// handshake. client is the one with which that member dials, if it is another.
	server, client []*x509.Certificate
	// isRevoked applies to those chains, with the lists of the version checked.
	isRevoked bool
	checked   uint64
	// isCutOff is set once the revocation has been enforced, until the URL has a valid certificate.
	isCutOff bool
}

// Start adopts the stored lists and those of the reachable peers, which takes at most
// bootstrap.ProbeTimeout. The exchange then continues until Close is called.
func Start(cfg Config) *Exchange {
	ctx, stop := context.WithCancel(context.Background())
	x := New(cfg)
	x.stop = stop
	x.Round(ctx)
	x.wait.Go(func() { x.run(ctx) })
	x.wait.Go(func() { x.runBackup(ctx) })
	return x
}

// New adopts the stored lists, and returns an Exchange that acts only in calls of Round.
func New(cfg Config) *Exchange {
	x := &Exchange{cfg: cfg, links: make(map[string]*link)}
	x.file = &stateFile{fs: cfg.FS, path: cfg.File, log: cfg.Logger}
	stored := x.file.load()
	x.adopt(stored.Lists, true)
	x.adoptRestored()
	for _, url := range stored.Peers {
		x.links[url] = &link{
			client:   parseChain(stored.ClientChains[url]),
			isCutOff: slices.Contains(stored.CutOff, url),
		}
	}
	x.cfg.Seeds = slices.Concat(cfg.Seeds, stored.Peers)
	return x
}

// Round reads the files, stores the state, and completes the exchanges that are due. It must not be
// called on the result of Start.
func (x *Exchange) Round(ctx context.Context) {
	x.poll(ctx)
	x.wait.Wait()
}

// Attach provides the member, once it has opened its data directory and before it serves clients.
// Nothing is written before, because the directory's volume may not be mounted yet.
func (x *Exchange) Attach(member Member) {
	x.adoptRestored() // the member may have been restored since Start
	x.adoptAll(member.Replicated())
	x.mu.Lock()
	defer x.mu.Unlock()
	x.member = member
	x.protectQuorumLocked()
}

func (x *Exchange) attached() Member {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.member
}

// Close stops the result of Start, and waits for its goroutines. It may be called more than once.
func (x *Exchange) Close() {
	x.stop()
	x.wait.Wait()
}

func (x *Exchange) run(ctx context.Context) {
	for wait.For(ctx, pollInterval) {
		x.poll(ctx)
	}
	x.poll(ctx) // saves the latest lists
}

// poll is Round without the wait.
func (x *Exchange) poll(ctx context.Context) {
	for _, lists := range x.cfg.Lists {
		_ = lists.Reload() // a health finding reports the error
	}
	urls := x.cfg.Seeds
	if member := x.attached(); member != nil {
		urls = x.save(member)
	}
	if ctx.Err() == nil {
		x.startDueExchanges(ctx, urls)
	}
}

// save stores the state, and returns the URLs of the other members.
func (x *Exchange) save(member Member) (urls []string) {
	if !x.file.isLoaded { // overwriting it could lose a revocation
		x.adopt(x.file.load().Lists, true)
	}
	lists, version := x.current()
	s := state{Lists: lists, ClientChains: make(map[string][][]byte)}
	others, _ := member.Peers()
	x.mu.Lock()
	for _, p := range others {
		s.Peers = append(s.Peers, p.URLs...)
		if p.IsVoter {
			s.Voters = append(s.Voters, p.URLs)
		}
	}
	for _, url := range s.Peers {
		l := x.links[url]
		if l != nil && l.isCutOff {
			s.CutOff = append(s.CutOff, url)
		}
		if l != nil && l.client != nil {
			s.ClientChains[url] = encodeChain(l.client)
		}
	}
	x.mu.Unlock()
	x.file.save(s, version)
	return s.Peers
}

// startDueExchanges does not wait, so that an unreachable peer does not delay the others.
func (x *Exchange) startDueExchanges(ctx context.Context, urls []string) {
	lists, version := x.current()
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.links, func(url string, _ *link) bool { return !slices.Contains(urls, url) })
	x.protectQuorumLocked()
	for _, url := range urls {
		if isSocket(url) {
			continue
		}
		if x.links[url] == nil {
			x.links[url] = new(link)
		}
		l := x.links[url]
		// A member that waits for its cluster does not serve Path, but its logical clusters have
		// clients. It therefore polls. So does one that waits for a peer's new certificate.
		isWaiting := x.member == nil || len(x.deferred) > 0 || l.isRevoked
		isDue := isWaiting || l.version != version || time.Since(l.delivered) >= refreshInterval
		if isDue && !l.busy {
			l.busy = true
			x.wait.Go(func() { x.exchangeWith(ctx, url, l, lists, version) })
		}
	}
}

// isSocket reports whether bootstrap.PeerClient, which supports only TCP, cannot reach a URL.
func isSocket(url string) bool { return strings.HasPrefix(url, "unix") }

func (x *Exchange) exchangeWith(
	ctx context.Context, url string, l *link, lists message, version uint64,
) {
	response, server, err := x.post(ctx, url, lists)
	// A peer without the setting needs a restart to get it, and then starts the exchange itself.
	hasResponded := err == nil || errors.Is(err, bootstrap.ErrNoRoute)
	if err == nil {
		// The operator may have installed a withdrawal on the revoked member itself.
		x.adopt(response, !x.revokesPeer(server))
	} else {
		// An unreachable member and a difference between the lists each have a health finding.
		x.cfg.Logger.Debug("failed to exchange revocation lists", "peer-url", url, "error", err)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	l.busy, l.server, l.checked, l.version = false, server, 0, 0
	if hasResponded {
		l.version, l.delivered = version, time.Now()
		l.client = parseChain(response[clientChainKey])
	}
	x.protectQuorumLocked()
}

// post sends a request. server is the verified chain of the remote side, even if that has then
// rejected this member. It is nil without TLS.
func (x *Exchange) post(
	ctx context.Context, url string, request message,
) (response message, server []*x509.Certificate, _ error) {
	client, presented := x.cfg.Client, make(chan []*x509.Certificate, 1)
	if secure := client.TLS; secure != nil {
		client.TLS = func() *tls.Config {
			return tlsconfig.OnVerified(secure(), func(chain []*x509.Certificate) {
				presented <- chain // once, because the client neither retries nor redirects
			})
		}
	}
	err := client.PostUpTo(ctx, url, Path, maxMessageBytes, request, &response)
	select {
	case server = <-presented:
	default:
	}
	return response, server, err
}

// ServeHTTP serves Path.
func (x *Exchange) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request message
	body := http.MaxBytesReader(w, r.Body, maxMessageBytes)
	if err := json.NewDecoder(body).Decode(&request); err != nil {
		http.Error(w, "invalid request: "+err.Error(), http.StatusBadRequest)
		return
	}
	// The peer port admits a revoked voter while the quorum needs it.
	isRevoked := r.TLS != nil && x.revokesPeer(r.TLS.PeerCertificates)
	x.adopt(request, !isRevoked)
	response, _ := x.current()
	if x.cfg.ClientCertFile != "" {
		response[clientChainKey] = encodeChain(tlsconfig.CertificatesIn(x.cfg.ClientCertFile))
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(response) // the peer retries
}
