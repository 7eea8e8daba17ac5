package pki

import (
	"crypto/x509"
	"slices"

	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// protectQuorumLocked selects the certificates that the peer port admits even if they are revoked.
//
// Those of the running voters are exempt before any list names them, because a list takes effect
// at once. A revoked voter loses its exemption when a majority of valid voters has responded since
// the lists changed. It does not regain it when another voter fails: otherwise, whoever has its
// key would only have to wait for a restart.
func (x *Exchange) protectQuorumLocked() {
	peerLists := x.cfg.Lists["peer"]
	if x.member == nil || peerLists == nil {
		return
	}
	_, version := x.current()
	for _, l := range x.links {
		x.checkLocked(l, version)
	}
	others, isVoter := x.member.Peers()
	voters := slices.DeleteFunc(slices.Clone(others), func(p Peer) bool { return !p.IsVoter })

	var spared []*x509.Certificate
	var deferred []string
	for _, p := range voters {
		for _, url := range p.URLs {
			l := x.links[url]
			if l == nil || l.server == nil {
				continue // a voter that is down is of no use to the quorum
			}
			if l.isRevoked && !l.isCutOff && x.hasValidQuorumLocked(voters, isVoter, version) {
				l.isCutOff = true
			}
			if l.isCutOff {
				continue
			}
			spared = append(spared, l.server[0])
			if len(l.client) > 0 {
				spared = append(spared, l.client[0])
			}
			if l.isRevoked && !slices.Contains(deferred, p.Name) {
				deferred = append(deferred, p.Name)
			}
		}
	}
	peerLists.Spare(spared)
	x.deferred = deferred
}

// checkLocked updates l.isRevoked and l.isCutOff after a change of the link or of the lists.
func (x *Exchange) checkLocked(l *link, version uint64) {
	if l.checked == version {
		return
	}
	l.checked = version
	l.isRevoked = l.server != nil && (x.revokesPeer(l.server) || x.revokesPeer(l.client))
	if l.server != nil && !l.isRevoked {
		l.isCutOff = false
	}
}

// hasValidQuorumLocked reports whether a majority of the voters is not revoked, and has received
// the lists of a version.
func (x *Exchange) hasValidQuorumLocked(others []Peer, isVoter bool, version uint64) bool {
	isValid := func(url string) bool {
		l := x.links[url]
		return isSocket(url) || (l != nil && l.version == version && !l.isRevoked)
	}
	total, valid := len(others), 0
	for _, p := range others {
		if slices.ContainsFunc(p.URLs, isValid) {
			valid++
		}
	}
	if isVoter {
		total++
	}
	isRevoked := x.revokesPeer(tlsconfig.CertificatesIn(x.cfg.CertFile)) ||
		x.revokesPeer(tlsconfig.CertificatesIn(x.cfg.ClientCertFile))
	if isVoter && !isRevoked {
		valid++
	}
	return valid > total/2
}

func (x *Exchange) revokesPeer(chain []*x509.Certificate) bool {
	lists := x.cfg.Lists["peer"]
	return lists != nil && !lists.IsEmpty() && lists.Revokes(chain)
}

// Deferred names the voters whose revoked certificates the peer port admits to keep the quorum.
func (x *Exchange) Deferred() []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.deferred
}
