package pki

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// Observe reports the revocations that do not take full effect. hasArchive is set if the member has
// a continuous backup.
func (r *Revocations) Observe(hasArchive bool) (all []health.Observation) {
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
func (r *Revocations) observeFiles() []health.Observation {
	if err := r.reload(); err != nil {
		return []health.Observation{{Code: health.TLSInvalid, Detail: err.Error()}}
	}
	var revoked []string
	for kind, paths := range r.ownFiles {
		for _, path := range paths {
			// The caller reports an unreadable file.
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

// Accepted returns the revocations and the CAs that are in effect.
func (r *Revocations) Accepted() (a health.Accepted) {
	if !r.sharesLists() {
		return a
	}
	_ = r.reload() // Observe reports the error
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

// Safeguards returns the entries of health.Member.Safeguards that show a member which lacks a
// revocation, or has missed a step of a CA rotation.
func (r *Revocations) Safeguards() map[string]string {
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
