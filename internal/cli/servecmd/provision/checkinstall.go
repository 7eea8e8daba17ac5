package provision

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/pki"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// retiredFile is the file in configDir to which install.sh adds the fingerprint of each CA that a
// rotation removes.
const retiredFile = "retired-cas"

const outdatedRemedy = "these files come from an outdated copy of the directory: install those " +
	"of the current one, or recreate it (see --rebuild-from in \"kvorum init --help\")"

// Installation is a member's directory that install.sh is about to install.
type Installation struct {
	// Dir has the new files, and Installed is the machine's configDir.
	Dir, Installed string
	// StoredLists is the member's pki.Config.File.
	StoredLists string
}

// Check returns an error if the new files are damaged, have credentials that the machine has seen
// revoked or retired, or would cut the member off from its quorum.
func (in Installation) Check(ctx context.Context) (warnings []string, _ error) {
	if err := in.checkIntact(); err != nil {
		return nil, fmt.Errorf("%w: run kvorum init again, and copy the directory again", err)
	}
	if err := checkNotRetired(in.Dir, filepath.Join(in.Installed, retiredFile)); err != nil {
		return nil, err
	}
	next, err := readLists(in.Dir)
	if err != nil {
		return nil, err
	}
	// The new file repairs a damaged one.
	installed, _ := readLists(in.Installed)
	stored, voters := pki.Stored(in.StoredLists)
	// The new lists may withdraw a revocation of the member's own certificates.
	known, err := tlsconfig.ParseEntries(slices.Concat(next, installed, stored)...)
	if err != nil {
		return nil, fmt.Errorf("cannot use %s: %w: delete it", in.StoredLists, err)
	}
	if err := checkNotRevoked(in.Dir, known); err != nil {
		return nil, err
	}
	if lacksStatement(next, installed) {
		warnings = append(warnings, "this "+revokedFile+" lacks revocations or withdrawals that "+
			"the machine has, which stay in effect only while a member keeps its data: "+
			outdatedRemedy)
	}
	return warnings, in.checkQuorum(ctx, voters)
}

// checkIntact rejects a file that the member could not use completely.
func (in Installation) checkIntact() error {
	for _, name := range authorityNames {
		if _, err := readTrusted(filepath.Join(in.Dir, name+".crt")); err != nil {
			return fmt.Errorf("cannot use %s.crt: %w", name, err)
		}
	}
	for _, name := range []string{"server", "peer", "root"} {
		path := filepath.Join(in.Dir, name)
		pair := tlsconfig.Options{CertFile: path + ".crt", KeyFile: path + ".key"}
		if _, err := pair.Server(); err != nil {
			return err
		}
	}
	if _, err := readLists(in.Dir); err != nil {
		return err
	}
	keys, err := os.ReadFile(filepath.Join(in.Dir, archiveKey))
	if err == nil {
		_, err = parseArchiveKeys(keys)
	}
	if err != nil && !isAbsent(err) {
		return fmt.Errorf("cannot use %s: %w", archiveKey, err)
	}
	return nil
}

// readLists returns the content of an intact revokedFile, or none if the directory has no such
// file.
func readLists(dir string) (files [][]byte, _ error) {
	path := filepath.Join(dir, revokedFile)
	data, err := readText(path)
	if isAbsent(err) {
		return nil, nil
	}
	if err == nil {
		_, err = tlsconfig.ParseEntries(data)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use %s: %w", path, err)
	}
	return [][]byte{data}, nil
}

// lacksStatement reports whether the installed lists would add to the next ones. Both are results
// of readLists.
func lacksStatement(next, installed [][]byte) bool {
	alone, _ := tlsconfig.ParseEntries(next...)
	merged, _ := tlsconfig.ParseEntries(slices.Concat(next, installed)...)
	for s, entry := range merged {
		if own, found := alone[s]; !found || own.Withdrawn != entry.Withdrawn {
			return true
		}
	}
	return false
}

func checkNotRetired(dir, record string) error {
	data, err := os.ReadFile(record)
	if err != nil && !isAbsent(err) {
		return err
	}
	retired := strings.Fields(string(data))
	isRetired := func(c *x509.Certificate) bool { return slices.Contains(retired, fingerprint(c)) }
	for _, name := range authorityNames {
		trusted, err := readCertificates(filepath.Join(dir, name+".crt"))
		if err != nil {
			return err
		}
		if slices.ContainsFunc(trusted, isRetired) {
			return fmt.Errorf("%s.crt has a CA that a rotation has retired, so %s; to trust that "+
				"CA again, as after --rotate-ca %s, delete %s", name, outdatedRemedy, StepUndo,
				record)
		}
	}
	return nil
}

func checkNotRevoked(dir string, known map[string]tlsconfig.Entry) error {
	isRevoked := func(s serial) bool {
		entry, found := known[string(s)]
		return found && !entry.Withdrawn
	}
	for _, name := range []string{"peer.crt", "server.crt", "root.crt"} {
		chain, err := readCertificates(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		if len(chain) > 0 && slices.ContainsFunc(entriesOf(chain[0]), isRevoked) {
			return fmt.Errorf("%s is revoked, so %s", name, outdatedRemedy)
		}
	}
	return nil
}

// checkQuorum tries the installed and the new files on the other voters, whose peer URLs it takes.
// This machine's own files do not show that the others have missed a step of a CA rotation.
func (in Installation) checkQuorum(ctx context.Context, voters [][]string) error {
	next, _ := os.ReadFile(filepath.Join(in.Dir, "peer-ca.crt"))
	installed, _ := os.ReadFile(filepath.Join(in.Installed, "peer-ca.crt"))
	if bytes.Equal(next, installed) {
		return nil
	}
	needed := (len(voters) + 1) / 2 // besides this member
	if countReachable(ctx, in.Dir, voters) >= needed {
		return nil
	}
	// A member that has no quorum has nothing to lose, and may need these files to regain it.
	if countReachable(ctx, in.Installed, voters) < needed {
		return nil
	}
	return fmt.Errorf("this member would lose its quorum, because too few of the running members "+
		"have files that work with these: start the members that are down, and install the "+
		"adjacent step of the CA rotation on all members first (see --rotate-ca %s)", StepUndo)
}

// countReachable returns how many voters accept the peer certificate in dir, and present one that
// its CAs accept.
func countReachable(ctx context.Context, dir string, voters [][]string) int {
	secure, err := tlsconfig.Options{
		CertFile: filepath.Join(dir, "peer.crt"), KeyFile: filepath.Join(dir, "peer.key"),
		TrustedCAFile: filepath.Join(dir, "peer-ca.crt"),
	}.Client()
	if err != nil {
		return 0
	}
	var reachable atomic.Int32
	var probes sync.WaitGroup
	for _, urls := range voters {
		probes.Go(func() {
			if len(urls) > 0 && (bootstrap.PeerClient{TLS: secure}).Connect(ctx, urls...) == nil {
				reachable.Add(1)
			}
		})
	}
	probes.Wait()
	return int(reachable.Load())
}
