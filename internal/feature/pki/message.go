package pki

import (
	"bytes"
	"crypto/x509"
	"maps"
	"slices"
)

// message is a request and a response. It has the verified lists in DER under the keys of
// Config.Lists. Release 0.6.0 ignores all other keys.
type message map[string][][]byte

const (
	// unverifiedKey has the further lists that an intermediate CA may have signed.
	unverifiedKey = "unverified"
	// clientChainKey has the certificates of Config.ClientCertFile, in a response.
	clientChainKey = "client-certificate"
)

// lists returns each list once, sorted.
func (m message) lists() (all [][]byte) {
	for key, lists := range m {
		if key != clientChainKey {
			all = append(all, lists...)
		}
	}
	slices.SortFunc(all, bytes.Compare)
	return slices.CompactFunc(all, bytes.Equal)
}

// adopt offers all lists to both kinds of port: the CA that one trusts can be an intermediate CA of
// the other. isTrusted is set unless the source is a revoked member.
func (x *Exchange) adopt(m message, isTrusted bool) {
	if isTrusted {
		x.adoptAll(m.lists())
		return
	}
	for kind, lists := range x.cfg.Lists {
		lists.Adopt(m[kind])
	}
}

func (x *Exchange) adoptAll(all [][]byte) {
	for _, lists := range x.cfg.Lists {
		lists.AdoptUnverified(all)
	}
}

// current returns the lists, and a positive number that grows whenever they change.
func (x *Exchange) current() (m message, version uint64) {
	m = make(message)
	var others [][]byte
	for _, kind := range slices.Sorted(maps.Keys(x.cfg.Lists)) {
		verified, unverified, changes := x.cfg.Lists[kind].Lists()
		m[kind], others = verified, append(others, unverified...)
		version += changes
	}
	for _, der := range others {
		if !slices.ContainsFunc(m.lists(), func(l []byte) bool { return bytes.Equal(l, der) }) {
			m[unverifiedKey] = append(m[unverifiedKey], der)
		}
	}
	return m, version
}

func encodeChain(chain []*x509.Certificate) (encoded [][]byte) {
	for _, c := range chain {
		encoded = append(encoded, c.Raw)
	}
	return encoded
}

// parseChain returns nil if the chain is invalid.
func parseChain(encoded [][]byte) []*x509.Certificate {
	chain, _ := x509.ParseCertificates(slices.Concat(encoded...))
	return chain
}
