package node

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/crlexchange"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/util/origin"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// revocationsFile is the file in fixturesDir that has the adopted revocation lists.
const revocationsFile = "revocations.json"

// revocations implements --shared-crl-file for a machine. Without that flag it is nil, and its
// methods do nothing.
type revocations struct {
	// lists has an entry for each certificates.kind that has a trusted CA file.
	lists    map[string]*tlsconfig.SharedLists
	exchange *crlexchange.Exchange // nil until startExchange is called
	// ownFiles has the member's own certificates, for each key of lists.
	ownFiles map[string][]string
}

// loadRevocations reads --shared-crl-file, and adds its lists to the options of the ports.
func (c *Config) loadRevocations(clients, peers *certificates) error {
	if c.SharedCRLFile == "" {
		return nil
	}
	r := &revocations{
		lists: make(map[string]*tlsconfig.SharedLists), ownFiles: make(map[string][]string),
	}
	for _, t := range []*certificates{clients, peers} {
		if t.Options.TrustedCAFile == "" {
			continue
		}
		if tlsconfig.IsPipe(t.Options.TrustedCAFile) || tlsconfig.IsPipe(c.SharedCRLFile) {
			return usage.Errorf("--shared-crl-file and the trusted CA files cannot be pipes: " +
				"specify regular files")
		}
		t.Options.Logger = c.Server.Logger
		t.Options.Shared = tlsconfig.NewSharedLists(t.Options, c.SharedCRLFile)
		r.lists[t.kind] = t.Options.Shared
		if !t.readsPipe() {
			r.ownFiles[t.kind] = []string{t.Options.CertFile, t.Options.ClientCertFile}
		}
	}
	if len(r.lists) == 0 {
		return usage.Errorf("--shared-crl-file requires --trusted-ca-file or " +
			"--peer-trusted-ca-file: set one of them to the CA that signs the lists")
	}
	if err := r.reload(); err != nil {
		return &usage.Error{Err: err}
	}
	c.revocations, c.Entry.Join.Options.Shared = r, clients.Options.Shared
	if peers.Options.Shared != nil {
		c.Server.TrackPeerTLS = peers.Options.Shared.TrackDialed
	}
	return nil
}

// reload returns an error if a file is unusable, or if the shared file applies to no port.
func (r *revocations) reload() error {
	var unsigned []error
	for _, kind := range slices.Sorted(maps.Keys(r.lists)) {
		switch err := r.lists[kind].Reload(); {
		case errors.Is(err, tlsconfig.ErrNoSignedList):
			unsigned = append(unsigned, err)
		case err != nil:
			return fmt.Errorf("--shared-crl-file or its CAs: %w", err)
		}
	}
	if len(unsigned) == len(r.lists) {
		return fmt.Errorf("--shared-crl-file %w: install the lists of this cluster's CAs, or "+
			"remove the setting", unsigned[0])
	}
	return nil
}

// startExchange returns once the reachable peers have sent their lists.
func (r *revocations) startExchange(c *Config) {
	if r == nil {
		return
	}
	seeds := slices.Clone(c.Entry.Join.At)
	for _, name := range slices.Sorted(maps.Keys(c.Server.InitialCluster)) {
		if name != c.Server.Name {
			seeds = append(seeds, c.Server.InitialCluster[name]...)
		}
	}
	r.exchange = crlexchange.Start(crlexchange.Config{
		Lists: r.lists, Seeds: seeds, Client: joiner{c}.peerClient(), Logger: c.Server.Logger,
		FS: c.Server.FS, File: filepath.Join(c.Server.DataDir, fixturesDir, revocationsFile),
	})
}

// attachRevocations exchanges the lists of r, which may be nil, with the other members, and adds
// the route for them to peerHandler.
func attachRevocations(
	r *revocations, member *server.Server, peerHandler http.Handler,
) http.Handler {
	if r == nil {
		return peerHandler
	}
	r.exchange.Attach(func() (urls []string) {
		for _, m := range member.Local.Members() {
			if m.ID != member.Local.ID() {
				urls = append(urls, m.PeerURLs...)
			}
		}
		return urls
	})
	exchange := origin.Guard(r.exchange)
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if request.Method == http.MethodPost && request.URL.Path == crlexchange.Path {
			exchange.ServeHTTP(w, request)
			return
		}
		peerHandler.ServeHTTP(w, request)
	})
}

// stopExchange saves the lists, and waits for the goroutines of the exchange.
func (r *revocations) stopExchange() {
	if r != nil {
		r.exchange.Close()
	}
}

// observe reports an unusable file, or a revoked certificate of the member itself. Its peers only
// respond to that with "bad certificate".
func (r *revocations) observe() []health.Observation {
	if r == nil {
		return nil
	}
	if err := r.reload(); err != nil {
		return []health.Observation{{Code: health.TLSInvalid, Detail: err.Error()}}
	}
	var revoked []string
	for kind, paths := range r.ownFiles {
		for _, path := range paths {
			file, _ := os.ReadFile(path) // certificates.observe reports an unreadable file
			if r.lists[kind].Revokes(file) {
				revoked = append(revoked, path)
			}
		}
	}
	if len(revoked) == 0 {
		return nil
	}
	slices.Sort(revoked)
	return []health.Observation{{
		Code: health.TLSInvalid, Detail: "the certificates in " + strings.Join(revoked, ", ") +
			" are revoked, so the member needs new ones with new keys",
	}}
}

// accepted returns the revocations and the CAs that are in effect.
func (r *revocations) accepted() (a health.Accepted) {
	if r == nil {
		return a
	}
	_ = r.reload() // observe reports the error
	ports := make(map[string]int)
	for _, lists := range r.lists {
		for _, entry := range lists.Entries() {
			ports[entry]++
			if ports[entry] == len(r.lists) && len(a.Revoked) < health.MaxRevoked {
				a.Revoked = append(a.Revoked, entry)
			}
		}
		for _, ca := range lists.TrustedCAs() {
			a.CAs = append(a.CAs, health.Fingerprint(ca.Raw))
		}
	}
	return a
}

// safeguards returns the entries of health.Member.Safeguards that show a member which lacks a
// revocation, or has missed a step of a CA rotation.
func (r *revocations) safeguards() map[string]string {
	if r == nil {
		return map[string]string{"shared-crl-file": health.NotSet}
	}
	caFlags := map[string]string{"client": "trusted-ca-file", "peer": "peer-trusted-ca-file"}
	all, entries := make(map[string]string), make(map[string]string)
	for kind, lists := range r.lists {
		entries[kind], all[caFlags[kind]] = lists.Summary()
	}
	all["shared-crl-file"] = fmt.Sprintf("client %s and peer %s", entries["client"],
		entries["peer"])
	return all
}
