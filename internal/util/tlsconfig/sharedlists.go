package tlsconfig

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
)

// ErrNoSignedList is returned, wrapped, by SharedLists.Reload if no list in the shared file is
// known to come from a trusted CA, or from an intermediate CA below one.
var ErrNoSignedList = errors.New("no revocation list in the file is signed by a trusted CA")

// maxUnverifiedBytes limits the lists that AdoptUnverified accumulates.
const maxUnverifiedBytes = 16 << 20

// SharedLists holds the revocation lists for the trusted CAs of one kind of port, wherever they
// came from. Handshakes reject a certificate that its CA has revoked in any of them, and its open
// connections are closed. It is safe for concurrent use.
//
// The lists are merged, and not ordered by their numbers. OpenSSL omits the number by default, and
// a CA that was restored from a backup reuses numbers, and lacks the latest entries. A revocation
// therefore lasts until its CA withdraws it, or is no longer trusted.
//
// Without a shared file, only Options.CRLFile applies. Nothing is then adopted or merged, so that
// an entry ends when the operator removes it from that file, as in etcd.
type SharedLists struct {
	log      *slog.Logger
	certFile string
	cas      *cached[*[]*x509.Certificate]
	shared   *cached[*listFile] // nil without a shared file
	own      *cached[*listFile] // Options.CRLFile, or nil

	// reloading is held while the files are read, which may block. It is acquired before mu.
	reloading sync.Mutex

	mu sync.Mutex
	// loaded identifies the content of the files that the following fields reflect.
	loaded listFiles
	// intermediates has the CAs below the trusted ones, from the shared file and the own chain.
	intermediates []*x509.Certificate
	// merged has the lists that members exchange. Invariant: none is redundant; see listSet.with.
	merged listSet
	// local has the lists of the shared file, some of which may be unfit for merged.
	local listSet
	// sharedIsSigned is the opposite of ErrNoSignedList, and flaws is the result of Flaws.
	sharedIsSigned bool
	flaws          []string
	// version grows whenever merged or the CAs change.
	version uint64
	// spared is the argument of Spare.
	spared []*x509.Certificate
	// conns has the remote side of each open connection.
	conns map[*trackedConn]Remote
}

// listFiles is the content of the files. A pointer changes whenever its file does.
type listFiles struct {
	cas         *[]*x509.Certificate
	shared, own *listFile
}

// NewSharedLists returns the lists for the CAs of o, to be assigned to Options.Shared. Reload adds
// those in sharedFile, which may be "", and in Options.CRLFile. All other methods require an
// earlier Reload that has read the CAs.
func NewSharedLists(o Options, sharedFile string) *SharedLists {
	s := &SharedLists{
		log: o.logger(), cas: caList(o.TrustedCAFile), conns: make(map[*trackedConn]Remote),
	}
	if IsPipe(o.TrustedCAFile) { // the listener reads it; Options.CRLFile works without the CAs
		s.cas.paths = nil
		s.cas.parse = func([][]byte) (*[]*x509.Certificate, error) {
			return new([]*x509.Certificate), nil
		}
	}
	if sharedFile != "" {
		s.shared = cachedListFile(sharedFile)
	}
	if o.CRLFile != "" && !IsPipe(o.CRLFile) {
		s.own = revocations(o.CRLFile, slog.New(slog.DiscardHandler))
	}
	if !IsPipe(o.CertFile) {
		s.certFile = o.CertFile
	}
	return s
}

func cachedListFile(path string) *cached[*listFile] {
	return &cached[*listFile]{
		paths: []string{path}, log: slog.New(slog.DiscardHandler), strict: true,
		parse: func(files [][]byte) (*listFile, error) { return parseListFile(files[0]) },
	}
}

// Reload adopts the lists in the files, and drops those of CAs that are no longer trusted. It is
// cheap if no file has changed. If any part of the shared file is unusable, Reload returns an
// error, and the lists that were adopted earlier stay in effect.
func (s *SharedLists) Reload() error {
	revoked, err := s.reload()
	s.closeAll(revoked)
	return err
}

func (s *SharedLists) reload() (revoked []*trackedConn, err error) {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	var files listFiles
	files.cas, _, err = s.cas.poll()
	if err != nil {
		return nil, err
	}
	if s.own != nil {
		// While it is unusable, handshakes fail and report why, and its last lists stay in effect.
		own, _, _ := s.own.poll()
		files.own = cmp.Or(own, s.loaded.own)
	}
	if s.shared != nil {
		files.shared, _, err = s.shared.poll()
	}
	var ownChain []*x509.Certificate
	if files != s.loaded { // only this function writes s.loaded
		ownChain = CertificatesIn(s.certFile)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if files != s.loaded {
		s.loadLocked(files, ownChain)
		s.version++
		revoked = s.revokedConnsLocked()
	}
	switch {
	case err != nil, s.shared == nil:
	case files.shared.damage != nil:
		err = fmt.Errorf("%s: %w", s.shared.paths[0], files.shared.damage)
	case !s.sharedIsSigned:
		err = fmt.Errorf("%s: %w", s.shared.paths[0], ErrNoSignedList)
	}
	return revoked, err
}

// loadLocked verifies all lists again, because the CAs may have changed.
func (s *SharedLists) loadLocked(files listFiles, ownChain []*x509.Certificate) {
	earlier := s.merged
	s.loaded, s.merged = files, nil
	if s.shared == nil {
		return
	}
	if files.shared == nil { // its earlier lists stay in effect
		files.shared = &listFile{}
		for _, l := range s.local {
			files.shared.lists = append(files.shared.lists, l.list)
		}
	}
	known := slices.Clone(*files.cas)
	others := slices.Concat(files.shared.certificates, ownChain)
	for _, c := range others {
		if c.IsCA {
			known = append(known, verifiedAgainst(c, others, *files.cas)...)
		}
	}
	s.intermediates = known[len(*files.cas):]
	for _, l := range earlier {
		// The list of a CA that has been removed is not that of an intermediate CA.
		s.addLocked(l.list, l.signer == nil)
	}
	s.local, s.flaws, s.sharedIsSigned = nil, nil, false
	for _, l := range files.shared.lists {
		s.addLocked(l, true)
		s.local = append(s.local,
			heldList{list: l, signer: l.signerAmong(*files.cas), isLocal: true})
		s.sharedIsSigned = s.sharedIsSigned || l.signerAmong(known) != nil
		s.reviewLocked(l, s.shared.paths[0], known)
	}
	if files.own != nil {
		for _, l := range files.own.lists {
			s.addLocked(l, true)
			s.reviewLocked(l, s.own.paths[0], known)
		}
	}
}

// reviewLocked records why a list in a file is not passed on. known has the CAs that may have
// signed it.
func (s *SharedLists) reviewLocked(l *list, path string, known []*x509.Certificate) {
	if flaw := l.flaw(known); flaw != "" {
		s.flaws = append(s.flaws,
			fmt.Sprintf("the list of %q in %s %s", l.signed.TBSCertList.Issuer, path, flaw))
	}
}

// addLocked adds a list to s.merged if a trusted CA or one of s.intermediates has signed it or,
// with orUnverified, if another intermediate CA may have.
func (s *SharedLists) addLocked(l *list, orUnverified bool) {
	held := heldList{list: l, signer: l.signerAmong(*s.loaded.cas)}
	if held.signer == nil {
		held.intermediate = l.signerAmong(s.intermediates)
	}
	allowsIntermediates := func(ca *x509.Certificate) bool { return !ca.MaxPathLenZero }
	switch {
	case held.signer != nil && l.checkValid(held.signer) != nil:
	case held.signer != nil,
		held.intermediate != nil && l.unsupported == "", // forged lists cannot use up its space
		orUnverified && l.unsupported == "" &&
			slices.ContainsFunc(*s.loaded.cas, allowsIntermediates):
		s.merged = s.merged.with(held)
	}
}

// Adopt adds lists in DER from any source. It ignores those that no known CA has signed, which
// another member may hold during a CA rotation.
func (s *SharedLists) Adopt(lists [][]byte) { s.adopt(lists, false) }

// AdoptUnverified is like Adopt, but also keeps the lists that an intermediate CA may have signed.
// Each is verified against the chain of a certificate that it names. A forged one therefore has no
// effect itself. Unless this member has the CA's certificate, it can displace a real one, so the
// source must be trustworthy.
func (s *SharedLists) AdoptUnverified(lists [][]byte) { s.adopt(lists, true) }

func (s *SharedLists) adopt(lists [][]byte, orUnverified bool) {
	if s.shared == nil {
		return
	}
	var revoked []*trackedConn
	s.mu.Lock()
	earlier := s.merged
	for _, der := range lists {
		if s.merged.has(der) {
			continue
		}
		if l, err := parseList(der); err == nil {
			s.addLocked(l, orUnverified && s.unverifiedBytesLocked()+len(der) <= maxUnverifiedBytes)
		}
	}
	if !slices.Equal(earlier, s.merged) {
		s.version++
		revoked = s.revokedConnsLocked()
	}
	s.mu.Unlock()
	s.closeAll(revoked)
}

func (s *SharedLists) unverifiedBytesLocked() (size int) {
	for _, l := range s.merged {
		if l.signer == nil {
			size += len(l.der)
		}
	}
	return size
}

// Spare admits the given leaf certificates even if they are revoked. It replaces those of an
// earlier call, whose connections it closes if they are revoked.
func (s *SharedLists) Spare(leaves []*x509.Certificate) {
	var revoked []*trackedConn
	s.mu.Lock()
	if !slices.EqualFunc(s.spared, leaves, (*x509.Certificate).Equal) {
		s.spared = leaves
		revoked = s.revokedConnsLocked()
	}
	s.mu.Unlock()
	s.closeAll(revoked)
}

// spares reports whether leaf is among the arguments of Spare. s may be nil.
func (s *SharedLists) spares(leaf *x509.Certificate) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.spared, leaf.Equal)
}

// revokedConnsLocked returns the connections that the caller must close.
func (s *SharedLists) revokedConnsLocked() (revoked []*trackedConn) {
	for conn, remote := range s.conns {
		if s.admitLocked(remote) != nil {
			revoked = append(revoked, conn)
		}
	}
	return revoked
}

// admitLocked returns an error if the remote side is revoked and not spared.
func (s *SharedLists) admitLocked(r Remote) error {
	if len(r.Presented) > 0 && slices.ContainsFunc(s.spared, r.Presented[0].Equal) {
		return nil
	}
	return s.checkLocked(r)
}

func (s *SharedLists) checkLocked(r Remote) error {
	// Options.CRLFile is trusted, so it also has entries that are unfit for s.merged.
	if own := s.loaded.own; own != nil {
		if err := own.check(r, *s.loaded.cas); err != nil {
			return err
		}
	}
	return slices.Concat(s.merged, s.local).check(r.certificates(), r.Verified)
}

// Revokes reports whether a chain is revoked, even if it is spared. Its leaf comes first.
func (s *SharedLists) Revokes(chain []*x509.Certificate) bool {
	if len(chain) == 0 {
		return false
	}
	remote := Remote{chain, verifiedAgainst(chain[0], chain[1:], s.TrustedCAs())}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.checkLocked(remote) != nil
}

// Lists returns the lists in DER, which the caller must not modify: those of the trusted CAs, and
// those that AdoptUnverified would keep. version grows whenever they or the trusted CAs change.
func (s *SharedLists) Lists() (verified, unverified [][]byte, version uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.merged {
		if l.signer != nil {
			verified = append(verified, l.der)
		} else {
			unverified = append(unverified, l.der)
		}
	}
	return verified, unverified, s.version
}

// IsEmpty reports whether no list has an entry.
func (s *SharedLists) IsEmpty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasEntries := func(l heldList) bool { return len(l.entries) > 0 }
	if own := s.loaded.own; own != nil {
		if slices.ContainsFunc(own.lists, func(l *list) bool { return len(l.entries) > 0 }) {
			return false
		}
	}
	return !slices.ContainsFunc(s.merged, hasEntries) && !slices.ContainsFunc(s.local, hasEntries)
}

// Flaws describes the lists in the files that do not take full effect.
func (s *SharedLists) Flaws() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.flaws
}

// Entries returns the serial numbers that the trusted CAs have revoked, in hexadecimal and sorted.
func (s *SharedLists) Entries() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Concat(s.merged, s.local).revokedSerials()
}

// TrustedCAs returns the CAs, which the caller must not modify.
func (s *SharedLists) TrustedCAs() []*x509.Certificate {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *s.loaded.cas
}

// Summary describes Entries and the trusted CAs. Two members have the same texts if they have the
// same entries, and the same CAs in the same order. Members of different releases compare the
// texts, so their format must not change.
func (s *SharedLists) Summary() (revoked, trusted string) {
	entries, cas := s.Entries(), sha256.New()
	for _, ca := range s.TrustedCAs() {
		cas.Write(ca.Raw)
	}
	return fmt.Sprintf("%d entries with hash %.3x", len(entries),
			sha256.Sum256(fmt.Append(nil, entries))),
		fmt.Sprintf("CAs with hash %.3x", cas.Sum(nil))
}
