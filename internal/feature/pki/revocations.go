package pki

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// The stored files. SharedFile has the adopted revocation lists, and the peers that are cut
// off. Without --shared-crl-file, revokedPeersFile has the latter.
const (
	SharedFile       = "revocations.json"
	revokedPeersFile = "revoked-peers.json"
)

// Revocations applies the revocation lists of a machine to its open connections, and implements
// --shared-crl-file. Without any list it is nil, and its methods do nothing.
type Revocations struct {
	// isShared is set with --shared-crl-file.
	isShared bool
	// lists has an entry for each Port.Kind that has a trusted CA file and a list.
	lists    map[string]*tlsconfig.SharedLists
	exchange *Exchange // nil until Start is called
	// ownFiles has the member's own certificates, for each key of lists.
	ownFiles map[string][]string
	// exchangeTLS is member.Hooks.PeerTLS without any list, or nil if that is unusable.
	exchangeTLS func() *tls.Config
}

// Port is the TLS setup of the client ports or the peer ports.
type Port struct {
	// Kind is "client" or "peer".
	Kind    string
	Options *tlsconfig.Options
	// ReadsPipe is set if a file can be read only once.
	ReadsPipe bool
}

// Load reads the revocation lists, and adds them to the options of the ports. sharedFile is
// --shared-crl-file. The result is nil if there is no list.
func Load(sharedFile string, log *slog.Logger, ports ...Port) (*Revocations, error) {
	r := &Revocations{
		isShared: sharedFile != "",
		lists:    make(map[string]*tlsconfig.SharedLists), ownFiles: make(map[string][]string),
	}
	for _, t := range ports {
		o := t.Options
		if o.TrustedCAFile == "" || (!r.isShared && o.CRLFile == "") {
			continue
		}
		if r.isShared && (tlsconfig.IsPipe(o.TrustedCAFile) || tlsconfig.IsPipe(sharedFile)) {
			return nil, usage.Errorf("--shared-crl-file and the trusted CA files cannot be " +
				"pipes: specify regular files")
		}
		o.Logger = log
		lists := tlsconfig.NewSharedLists(*o, sharedFile)
		if !r.isShared {
			if err := lists.Reload(); err != nil {
				continue // the caller reports the CA file, if a listener needs it
			}
		}
		o.Shared, r.lists[t.Kind] = lists, lists
		if !t.ReadsPipe {
			r.ownFiles[t.Kind] = []string{o.CertFile, o.ClientCertFile}
		}
	}
	if len(r.lists) == 0 { // package config rejects a list without a CA
		return nil, nil
	}
	if err := r.reload(); err != nil {
		return nil, &usage.Error{Err: err}
	}
	return r, nil
}

// sharesLists reports whether --shared-crl-file is set.
func (r *Revocations) sharesLists() bool { return r != nil && r.isShared }

// involvesPeers reports whether the exchange contacts the other members. For --client-crl-file
// alone, it only watches the file.
func (r *Revocations) involvesPeers() bool {
	return r != nil && (r.isShared || r.lists["peer"] != nil)
}

// reload returns an error if a file is unusable, or if the shared file applies to no port.
func (r *Revocations) reload() error {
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

// Start returns once the reachable peers have sent their lists. It sets c.RevocationLists. dir
// holds the stored files, and join has the URLs of --join.
func (r *Revocations) Start(
	c *member.Config, dir string, join []string, client bootstrap.PeerClient,
) {
	restored := func() [][]byte {
		lists, err := restore.Revocations(c.FS, c.DataDir)
		if err != nil {
			c.Logger.Warn("failed to read the revocation lists of the restored backup; "+
				"using those of the peers", "error", err)
		}
		return lists
	}
	if !r.sharesLists() {
		if lists, _ := restore.Revocations(c.FS, c.DataDir); len(lists) > 0 {
			c.Logger.Warn("ignoring the certificate revocations of the restored backup; " +
				"set --shared-crl-file to apply them")
		}
	}
	if r == nil {
		return
	}
	seeds := slices.Clone(join)
	for _, name := range slices.Sorted(maps.Keys(c.InitialCluster)) {
		if name != c.Name {
			seeds = append(seeds, c.InitialCluster[name]...)
		}
	}
	if r.exchangeTLS != nil {
		client.TLS = r.exchangeTLS
	}
	cfg := Config{
		Lists: r.lists, Client: client, Logger: c.Logger, FS: c.FS,
		File: filepath.Join(dir, revokedPeersFile),
	}
	if r.involvesPeers() {
		cfg.Seeds = seeds
	}
	if r.isShared {
		cfg.Restored = restored
		cfg.File = filepath.Join(dir, SharedFile)
	}
	if own := r.ownFiles["peer"]; own != nil {
		cfg.CertFile, cfg.ClientCertFile = own[0], own[1]
	}
	r.exchange = Start(cfg)
	if r.isShared {
		c.RevocationLists = r.exchange.ForBackup
	}
}

// LoadExchangeTLS prepares the connections of the exchange. A pipe cannot be read again for them,
// so that a revoked voter is then cut off in any case.
func (r *Revocations) LoadExchangeTLS(peers Port) {
	if r == nil || peers.ReadsPipe {
		return
	}
	o := *peers.Options
	o.Shared, o.CRLFile = nil, ""
	r.exchangeTLS, _ = o.Client() // the caller reports the error
}

// Close saves the lists, and waits for the goroutines of the exchange.
func (r *Revocations) Close() {
	if r != nil {
		r.exchange.Close()
	}
}
