package place

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"filippo.io/age"

	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/archive"
)

// errKey is returned for an object that none of the keys can decrypt.
var errKey = fmt.Errorf("%w: the object was encrypted with a key that is not in the key file",
	archive.ErrKey)

// errUnencrypted is returned for an object that secret.EncryptedOnly forbids.
var errUnencrypted = fmt.Errorf("%w: the object is not encrypted, but the key file has the line "+
	"%q: remove that line only if the archive began without a key", archive.ErrKey,
	secret.EncryptedOnly)

// The first bytes of unencrypted and encrypted objects: see docs/internals/formats/archive.md.
const (
	plainPrefix = "kvorarc"
	agePrefix   = "age-encryption.org/"
)

// encryptedStore is a store that encrypts objects, but not their names, with age. It also reads the
// unencrypted objects that were written before encryption was turned on. It is no archive.Comparer,
// because only a decrypted object can be compared with its data.
type encryptedStore struct {
	archive.Store
	identities   []age.Identity  // all keys
	recipients   []age.Recipient // the public keys for new objects
	current      []age.Identity  // the secret keys of recipients
	rejectsPlain bool            // the key file has secret.EncryptedOnly
	// unencrypted counts the unencrypted snapshot parts and logs that were read.
	unencrypted atomic.Int64
	// plainRuns has the directories of runs that were written before encryption was turned on.
	plainRuns sync.Map
}

var _ archive.Encrypter = (*encryptedStore)(nil)

// UnencryptedReads returns how many unencrypted objects with data were read. Anyone who can replace
// the store's objects can forge them.
func (s *encryptedStore) UnencryptedReads() int64 { return s.unencrypted.Load() }

// PublicKeys returns the keys for which new objects are encrypted.
func (s *encryptedStore) PublicKeys() (keys []string) {
	for _, r := range s.recipients {
		keys = append(keys, fmt.Sprint(r))
	}
	return keys
}

// withEncryption wraps a store with the keys in a file from age-keygen. All keys are used for
// reading, and new objects are encrypted for all that are not retired.
func withEncryption(store archive.Store, keyFile string) (archive.Store, error) {
	text, err := bounded.ReadCredentials(keyFile)
	if err != nil {
		return nil, fmt.Errorf("failed to read the key file: %w", err)
	}
	file, err := secret.ParseKeyFile(string(textutil.DecodeBOM(text)))
	if err != nil {
		return nil, fmt.Errorf("key file %s: %w", keyFile, err)
	}
	s := &encryptedStore{Store: store, rejectsPlain: file.RejectsPlain}
	if s.identities, err = age.ParseIdentities(strings.NewReader(file.Text)); err != nil {
		return nil, fmt.Errorf("key file %s: %w: expected one secret key per line, "+
			"as written by age-keygen", keyFile, err)
	}
	active, err := age.ParseIdentities(strings.NewReader(strings.Join(file.Active, "\n")))
	if err != nil { // the keys are valid, so none is left
		return nil, fmt.Errorf("key file %s: every key follows the line %q: add a key from "+
			"age-keygen for new objects", keyFile, secret.DecryptsOnly)
	}
	s.current = active
	for _, identity := range active {
		switch i := identity.(type) {
		case *age.X25519Identity:
			s.recipients = append(s.recipients, anyMix{i.Recipient()})
		case *age.HybridIdentity:
			s.recipients = append(s.recipients, anyMix{i.Recipient()})
		default:
			return nil, fmt.Errorf("key file %s has a key of the unsupported type %T: use a key "+
				"from age-keygen", keyFile, i)
		}
	}
	return s, nil
}

// anyMix hides the labels of a recipient, with which age refuses to encrypt for both classic and
// post-quantum keys. Such a mix is only as strong as a classic key, but every key must restore.
type anyMix struct{ age.Recipient }

func (r anyMix) String() string { return fmt.Sprint(r.Recipient) }

// Current reports whether an object is encrypted for all the keys that a new object would be.
// It is false for an object from before encryption was turned on or a key was added.
func (s *encryptedStore) Current(ctx context.Context, name string) (bool, error) {
	data, err := s.Store.Read(ctx, name)
	if err != nil {
		return false, err
	}
	for _, identity := range s.current {
		if _, err := age.Decrypt(bytes.NewReader(data), identity); err != nil {
			return false, nil
		}
	}
	return true, nil
}

// The overhead of age: a header entry for each key, and 16 bytes for each 64 KiB.
const (
	ageHeaderBytesPerKey = 2 << 10
	ageChunkShare        = 4 << 10
)

func (s *encryptedStore) encrypt(data []byte) ([]byte, error) {
	size := len(data) + len(data)/ageChunkShare + len(s.recipients)*ageHeaderBytesPerKey
	out := bytes.NewBuffer(make([]byte, 0, size))
	w, err := age.Encrypt(out, s.recipients...)
	if err == nil {
		_, err = w.Write(data)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("encrypt: %w", err)
	}
	return out.Bytes(), nil
}

// Create implements archive.Store.
func (s *encryptedStore) Create(ctx context.Context, name string, data []byte) error {
	data, err := s.encrypt(data)
	if err != nil {
		return err
	}
	return s.Store.Create(ctx, name, data)
}

// Put implements archive.Store.
func (s *encryptedStore) Put(ctx context.Context, name string, data []byte) error {
	data, err := s.encrypt(data)
	if err != nil {
		return err
	}
	return s.Store.Put(ctx, name, data)
}

// Read implements archive.Store.
func (s *encryptedStore) Read(ctx context.Context, name string) ([]byte, error) {
	data, err := s.Store.Read(ctx, name)
	if err != nil {
		return nil, err
	}
	if bytes.HasPrefix(data, []byte(plainPrefix)) {
		if err := s.checkPlain(ctx, name); err != nil {
			return nil, err
		}
		if strings.Contains(name, "/part-") || strings.Contains(name, "/log-") {
			s.unencrypted.Add(1)
		}
		return data, nil
	}
	data, err = s.decrypt(data)
	switch {
	case err == nil:
		return data, nil
	case isOtherKey(err) && !s.decryptsSiblings(ctx, name):
		return nil, fmt.Errorf("%s: %w", name, errKey)
	}
	return nil, fmt.Errorf("%s: %w: %w", name, archive.ErrDamaged, err)
}

// runPattern matches the directory of a run at the start of a name, and captures the common prefix
// of all runs of that archive.
var runPattern = textutil.Regexp(`^((?:.*/)?run-)\d+/`)

// checkPlain rejects an unencrypted object if its run or an earlier one is encrypted. No member
// writes such an object, because encryption cannot be turned off in an archive.
func (s *encryptedStore) checkPlain(ctx context.Context, name string) error {
	if s.rejectsPlain {
		return fmt.Errorf("%s: %w", name, errUnencrypted)
	}
	match := runPattern().FindStringSubmatch(name)
	if match == nil {
		return nil
	}
	run, runs := match[0], match[1]
	if _, known := s.plainRuns.Load(run); known {
		return nil
	}
	var plain []string
	stop := errors.New("stop")
	err := s.List(ctx, runs, "", func(o archive.Object) error {
		// A run without an end object never started, and may be followed by an unencrypted one.
		dir, isEnd := strings.CutSuffix(o.Name, "end")
		_, known := s.plainRuns.Load(dir)
		if known || !isEnd || runPattern().FindString(dir) != dir {
			return nil
		}
		data, err := s.Store.Read(ctx, o.Name)
		switch encrypted := bytes.HasPrefix(data, []byte(agePrefix)); {
		case err != nil && !errors.Is(err, archive.ErrNotExist) &&
			!errors.Is(err, archive.ErrUnavailable):
			return err
		case encrypted && dir <= run:
			return fmt.Errorf("%s: %w: it is not encrypted, although encryption was on from %s: "+
				"check who can write to the archive", name, archive.ErrDamaged, dir)
		case encrypted:
			return stop
		}
		plain = append(plain, dir)
		return nil
	})
	if err != nil && !errors.Is(err, stop) {
		return err
	}
	for _, dir := range append(plain, run) {
		s.plainRuns.Store(dir, true)
	}
	return nil
}

func (s *encryptedStore) decrypt(data []byte) ([]byte, error) {
	r, err := age.Decrypt(bytes.NewReader(data), s.identities...)
	if err != nil {
		return nil, err
	}
	// The plaintext is smaller than data, so ReadFrom reaches EOF without growing the buffer.
	out := bytes.NewBuffer(make([]byte, 0, len(data)+bytes.MinRead))
	if _, err := out.ReadFrom(r); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

func isOtherKey(err error) bool {
	_, ok := errors.AsType[*age.NoIdentityMatchError](err)
	return ok
}

// maxSiblings bounds the objects that decryptsSiblings reads.
const maxSiblings = 3

// decryptsSiblings reports whether the keys decrypt the first other objects in the run of name, or
// else in its directory. To age, a corrupt header looks like a different key. An archive can mix
// keys, but one process writes a run, with one set of keys.
func (s *encryptedStore) decryptsSiblings(ctx context.Context, name string) bool {
	// The runs of a logical cluster are not at the top level.
	dir := cmp.Or(runPattern().FindString(name), name[:strings.LastIndexByte(name, '/')+1])
	stop, tried, decrypts := errors.New("stop"), 0, false
	_ = s.List(ctx, dir, "", func(o archive.Object) error {
		if o.Name == name {
			return nil
		}
		data, err := s.Store.Read(ctx, o.Name)
		if err == nil {
			_, err = s.decrypt(data)
		}
		if isOtherKey(err) {
			decrypts = false
			return stop
		}
		decrypts = decrypts || err == nil
		if tried++; tried == maxSiblings {
			return stop
		}
		return nil
	})
	return decrypts
}
