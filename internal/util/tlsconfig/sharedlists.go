package tlsconfig

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
)

// ErrNoSignedList is returned, wrapped, by SharedLists.Reload if none of the trusted CAs has signed
// a list in the shared file.
var ErrNoSignedList = errors.New("no revocation list in the file is signed by a trusted CA")

// SharedLists holds the revocation lists that the trusted CAs of one kind of port have signed,
// wherever they came from. Handshakes reject a certificate that any of them revokes, and its open
// connections are closed. It is safe for concurrent use.
//
// The lists are merged, and not ordered by their numbers. OpenSSL omits the number by default, and
// a CA that was restored from a backup reuses numbers, and lacks the latest entries. A revocation
// therefore lasts for as long as the CA that signed it is trusted.
type SharedLists struct {
	log    *slog.Logger
	cas    *cached[*[]*x509.Certificate]
	shared *cached[*[][]byte]
	own    *cached[*[][]byte] // Options.CRLFile, or nil

	// reloading is held while the files are read, which may block. It is acquired before mu.
	reloading sync.Mutex

	mu sync.Mutex
	// loaded identifies the content of the files that lists reflects.
	loaded listFiles
	// Invariant: a CA in loaded has signed each list, and none is redundant; see withList.
	lists []signedList
	// revoked is the union of lists. version grows whenever they or the CAs change.
	revoked serials
	version uint64
	// sharedIsSigned is set if the shared file has a list of a trusted CA.
	sharedIsSigned bool
	// conns has the certificates of the remote side of each open connection.
	conns map[*trackedConn][]*x509.Certificate
}

// listFiles is the content of the files. A pointer changes whenever its file does.
type listFiles struct {
	cas         *[]*x509.Certificate
	shared, own *[][]byte
}

// NewSharedLists returns the lists for the CAs of o, to be assigned to Options.Shared. Reload adds
// those in sharedFile and in Options.CRLFile.
func NewSharedLists(o Options, sharedFile string) *SharedLists {
	s := &SharedLists{
		log: o.logger(), shared: listFile(sharedFile),
		conns: make(map[*trackedConn][]*x509.Certificate),
	}
	s.cas = &cached[*[]*x509.Certificate]{
		paths: []string{o.TrustedCAFile}, log: slog.New(slog.DiscardHandler),
		parse: func(files [][]byte) (*[]*x509.Certificate, error) {
			// Keep the previous CAs in the same cases as the listeners.
			_, err := parseCAs(files[0], x509.NewCertPool())
			return new(parseCertificates(files[0])), err
		},
	}
	if o.CRLFile != "" && !IsPipe(o.CRLFile) {
		s.own = listFile(o.CRLFile)
	}
	return s
}

func listFile(path string) *cached[*[][]byte] {
	return &cached[*[][]byte]{
		paths: []string{path}, log: slog.New(slog.DiscardHandler), strict: true,
		parse: func(files [][]byte) (*[][]byte, error) {
			_, err := parseRevocations(files[0])
			return new(splitLists(files[0])), err
		},
	}
}

// Reload adopts the lists in the files, and drops those of CAs that are no longer trusted. It is
// cheap if no file has changed. If the shared file is unusable, Reload returns an error, and the
// lists that were adopted earlier stay in effect.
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
		files.own, _, _ = s.own.poll() // while it is unusable, handshakes fail and report why
	}
	files.shared, _, err = s.shared.poll()
	s.mu.Lock()
	defer s.mu.Unlock()
	if files != s.loaded {
		revoked = s.loadLocked(files)
	}
	if err == nil && !s.sharedIsSigned {
		err = fmt.Errorf("%s: %w", s.shared.paths[0], ErrNoSignedList)
	}
	return revoked, err
}

// loadLocked verifies all lists again, because the CAs may have changed.
func (s *SharedLists) loadLocked(files listFiles) (revoked []*trackedConn) {
	earlier := s.listsLocked()
	s.loaded, s.lists, s.sharedIsSigned = files, nil, false
	s.addLocked(earlier)
	if files.own != nil {
		s.addLocked(*files.own)
	}
	if files.shared != nil {
		s.sharedIsSigned = s.addLocked(*files.shared)
	}
	return s.enforceLocked()
}

// Adopt adds lists in DER from any source. It ignores those that no trusted CA has signed, which
// another member may hold during a CA rotation. Reload must have been called before.
func (s *SharedLists) Adopt(lists [][]byte) {
	var revoked []*trackedConn
	s.mu.Lock()
	earlier := s.listsLocked()
	s.addLocked(lists)
	if !slices.EqualFunc(earlier, s.listsLocked(), bytes.Equal) {
		revoked = s.enforceLocked()
	}
	s.mu.Unlock()
	s.closeAll(revoked)
}

// addLocked reports whether a trusted CA has signed any of the lists.
func (s *SharedLists) addLocked(lists [][]byte) (anySigned bool) {
	for _, der := range lists {
		list, err := verifyList(der, *s.loaded.cas)
		if err != nil {
			continue
		}
		anySigned = true
		s.lists = withList(s.lists, list)
	}
	return anySigned
}

// enforceLocked puts the lists into effect. It returns the connections that the caller must close.
func (s *SharedLists) enforceLocked() (revoked []*trackedConn) {
	s.version++
	s.revoked = make(serials)
	for _, list := range s.lists {
		maps.Copy(s.revoked, list.revoked)
	}
	for conn, certificates := range s.conns {
		if s.revoked.check(certificates) != nil {
			revoked = append(revoked, conn)
		}
	}
	return revoked
}

// Lists returns the lists in DER, which the caller must not modify, and a number that grows
// whenever they or the trusted CAs change.
func (s *SharedLists) Lists() (lists [][]byte, version uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listsLocked(), s.version
}

func (s *SharedLists) listsLocked() (lists [][]byte) {
	for _, list := range s.lists {
		lists = append(lists, list.der)
	}
	return lists
}

// Entries returns the revoked serial numbers in hexadecimal, in no particular order.
func (s *SharedLists) Entries() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.revoked))
}

// TrustedCAs returns the CAs, which the caller must not modify. It requires an earlier Reload.
func (s *SharedLists) TrustedCAs() []*x509.Certificate {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *s.loaded.cas
}

// Revokes reports whether a certificate in a PEM file is revoked.
func (s *SharedLists) Revokes(file []byte) bool {
	certificates := parseCertificates(file)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.revoked.check(certificates) != nil
}

// Summary describes the revoked certificates and the trusted CAs. Two members have the same texts
// if they have the same entries, and the same CAs in the same order. Members of different releases
// compare the texts, so their format must not change. Reload must have been called before.
func (s *SharedLists) Summary() (revoked, trusted string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entries := sha256.Sum256(fmt.Append(nil, slices.Sorted(maps.Keys(s.revoked))))
	cas := sha256.New()
	for _, ca := range *s.loaded.cas {
		cas.Write(ca.Raw)
	}
	return fmt.Sprintf("%d entries with hash %.3x", len(s.revoked), entries),
		fmt.Sprintf("CAs with hash %.3x", cas.Sum(nil))
}
