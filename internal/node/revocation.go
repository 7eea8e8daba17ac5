package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/feature/pki"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/health"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Files in fixturesDir. revocationsFile has the adopted revocation lists, and the peers that are
// cut off. Without --shared-crl-file, revokedPeersFile has the latter.
const (
	revocationsFile  = "revocations.json"
	revokedPeersFile = "revoked-peers.json"
)

// revocations applies the revocation lists of a machine to its open connections, and implements
// --shared-crl-file. Without any list it is nil, and its methods do nothing.
type revocations struct {
	// isShared is set with --shared-crl-file.
	isShared bool
	// lists has an entry for each certificates.kind that has a trusted CA file and a list.
	lists    map[string]*tlsconfig.SharedLists
	exchange *pki.Exchange // nil until startExchange is called
	// ownFiles has the member's own certificates, for each key of lists.
	ownFiles map[string][]string
	// exchangeTLS is Server.PeerTLS without any list, or nil if that is unusable.
	exchangeTLS func() *tls.Config
}

// loadRevocations reads the revocation lists, and adds them to the options of the ports.
func (c *Config) loadRevocations(clients, peers *certificates) error {
	r := &revocations{
		isShared: c.SharedCRLFile != "",
		lists:    make(map[string]*tlsconfig.SharedLists), ownFiles: make(map[string][]string),
	}
	for _, t := range []*certificates{clients, peers} {
		o := &t.Options
		if o.TrustedCAFile == "" || (!r.isShared && o.CRLFile == "") {
			continue
		}
		if r.isShared && (tlsconfig.IsPipe(o.TrustedCAFile) || tlsconfig.IsPipe(c.SharedCRLFile)) {
			return usage.Errorf("--shared-crl-file and the trusted CA files cannot be pipes: " +
				"specify regular files")
		}
		o.Logger = c.Server.Logger
		lists := tlsconfig.NewSharedLists(*o, c.SharedCRLFile)
		if !r.isShared {
			if err := lists.Reload(); err != nil {
				continue // certificates.load reports the CA file, if a listener needs it
			}
		}
		o.Shared, r.lists[t.kind] = lists, lists
		if !t.readsPipe() {
			r.ownFiles[t.kind] = []string{o.CertFile, o.ClientCertFile}
		}
	}
	if len(r.lists) == 0 { // package config rejects a list without a CA
		return nil
	}
	if err := r.reload(); err != nil {
		return &usage.Error{Err: err}
	}
	c.revocations = r
	if r.isShared {
		c.Entry.Join.Options.Shared = clients.Options.Shared
	}
	if peers.Options.Shared != nil {
		c.Server.TrackPeerTLS = peers.Options.Shared.TrackDialed
	}
	return nil
}

// sharesLists reports whether --shared-crl-file is set.
func (r *revocations) sharesLists() bool { return r != nil && r.isShared }

// involvesPeers reports whether the exchange contacts the other members. For --client-crl-file
// alone, it only watches the file.
func (r *revocations) involvesPeers() bool {
	return r != nil && (r.isShared || r.lists["peer"] != nil)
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
			"remove the setting; if an intermediate CA has signed them, append its certificate "+
			"to the file", unsigned[0])
	}
	return nil
}

// startExchange returns once the reachable peers have sent their lists.
func (r *revocations) startExchange(c *Config) {
	restored := func() [][]byte {
		lists, err := restore.Revocations(c.Server.FS, c.Server.DataDir)
		if err != nil {
			c.Server.Logger.Warn("failed to read the revocation lists of the restored backup; "+
				"using those of the peers", "error", err)
		}
		return lists
	}
	if !r.sharesLists() {
		if lists, _ := restore.Revocations(c.Server.FS, c.Server.DataDir); len(lists) > 0 {
			c.Server.Logger.Warn("ignoring the certificate revocations of the restored backup; " +
				"set --shared-crl-file to apply them")
		}
	}
	if r == nil {
		return
	}
	seeds := slices.Clone(c.Entry.Join.At)
	for _, name := range slices.Sorted(maps.Keys(c.Server.InitialCluster)) {
		if name != c.Server.Name {
			seeds = append(seeds, c.Server.InitialCluster[name]...)
		}
	}
	client := joiner{c}.peerClient()
	if r.exchangeTLS != nil {
		client.TLS = r.exchangeTLS
	}
	cfg := pki.Config{
		Lists: r.lists, Client: client, Logger: c.Server.Logger, FS: c.Server.FS,
		File: filepath.Join(c.Server.DataDir, fixturesDir, revokedPeersFile),
	}
	if r.involvesPeers() {
		cfg.Seeds = seeds
	}
	if r.isShared {
		cfg.Restored = restored
		cfg.File = filepath.Join(c.Server.DataDir, fixturesDir, revocationsFile)
	}
	if own := r.ownFiles["peer"]; own != nil {
		cfg.CertFile, cfg.ClientCertFile = own[0], own[1]
	}
	r.exchange = pki.Start(cfg)
	if r.isShared {
		c.Server.RevocationLists = r.exchange.ForBackup
	}
}

// loadExchangeTLS prepares the connections of the exchange. A pipe cannot be read again for them,
// so that a revoked voter is then cut off in any case.
func (r *revocations) loadExchangeTLS(peers *certificates) {
	if r == nil || peers.readsPipe() {
		return
	}
	o := peers.Options
	o.Shared, o.CRLFile = nil, ""
	r.exchangeTLS, _ = o.Client() // loadTLS reports the error
}

// exchangeMember is the pki.Member of a server.
type exchangeMember struct{ *member.Server }

func (m exchangeMember) Peers() (others []pki.Peer, isVoter bool) {
	for _, p := range m.Local.Members() {
		if p.ID == m.Local.ID() {
			isVoter = !p.IsLearner
			continue
		}
		others = append(others, pki.Peer{
			Name: cmp.Or(p.Name, p.ID.String()), URLs: p.PeerURLs, IsVoter: !p.IsLearner,
		})
	}
	return others, isVoter
}

func (m exchangeMember) Replicated() [][]byte { return m.Revocations() }

func (m exchangeMember) Replicate(ctx context.Context, lists [][]byte) error {
	r := &command.Revocations{Lists: lists}
	if r.IsTooLarge() {
		return fmt.Errorf("%w, whose limit is %s", pki.ErrTooLarge,
			budget.FormatSize(command.MaxRevocationsBytes))
	}
	return m.ReplicateRevocations(ctx, r)
}

// attachRevocations exchanges the lists of r, which may be nil, with the other members, and adds
// the route for them to peerHandler.
func attachRevocations(
	r *revocations, member *member.Server, peerHandler http.Handler,
) http.Handler {
	if !r.involvesPeers() {
		return peerHandler
	}
	r.exchange.Attach(exchangeMember{member})
	exchange := netutil.GuardOrigin(r.exchange)
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if request.Method == http.MethodPost && request.URL.Path == pki.Path {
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

// observe reports the revocations that do not take full effect. hasArchive is set if the member has
// a continuous backup.
func (r *revocations) observe(hasArchive bool) (all []health.Observation) {
	if r == nil {
		return nil
	}
	all = r.observeFiles()
	var flaws []string
	for _, lists := range r.lists {
		flaws = append(flaws, lists.Flaws()...)
	}
	if err := r.exchange.BackupError(); err != nil && hasArchive {
		flaws = append(flaws, err.Error())
	}
	slices.Sort(flaws)
	for _, flaw := range slices.Compact(flaws) {
		all = append(all, health.Observation{Code: health.TLSIncomplete, Detail: flaw})
	}
	if names := r.exchange.Deferred(); len(names) > 0 {
		all = append(all, health.Observation{
			Code: health.CRLDeferred, Detail: strings.Join(names, ", "),
		})
	}
	return all
}

// observeFiles reports an unusable file, or a revoked certificate of the member itself. Its peers
// only respond to that with "bad certificate".
func (r *revocations) observeFiles() []health.Observation {
	if err := r.reload(); err != nil {
		return []health.Observation{{Code: health.TLSInvalid, Detail: err.Error()}}
	}
	var revoked []string
	for kind, paths := range r.ownFiles {
		for _, path := range paths {
			// certificates.observe reports an unreadable file.
			if r.lists[kind].Revokes(tlsconfig.CertificatesIn(path)) {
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
	if !r.sharesLists() {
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
	if !r.sharesLists() {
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
