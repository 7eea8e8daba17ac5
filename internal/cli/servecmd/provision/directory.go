package provision

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/osfile"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	inventoryFile = "cluster.json"
	clientsDir    = "clients"
	archiveKey    = "archive.key"
)

// Result describes a directory after Apply.
type Result struct {
	Members  []Member          `json:"members"`
	Settings map[string]string `json:"settings"`
	// Written lists the files that have changed, as relative paths with slashes.
	Written []string `json:"written,omitempty"`
	// Expires is when the first certificate expires.
	Expires time.Time `json:"expires"`
	// CAExpiresFirst is set if that is the expiry of a CA, which a renewal does not extend.
	CAExpiresFirst bool `json:"ca_expires_first,omitempty"`
	// IsNew is set if the request has created a cluster.
	IsNew   bool      `json:"is_new,omitempty"`
	Revoked []Removal `json:"revoked,omitempty"`
	// Unrevoked repeats Request.Unrevoke, except for the targets that had nothing to undo.
	Unrevoked []string `json:"unrevoked,omitempty"`
	// PredatesRevocation is set if release 0.5.0 may have configured the members.
	PredatesRevocation bool `json:"predates_revocation,omitempty"`
	// Rotation is nil unless a CA rotation is in progress, or the request has finished one.
	Rotation *Rotation `json:"ca_rotation,omitempty"`
	Warnings []string  `json:"warnings,omitempty"`
}

// directory is the state of one call of Apply.
type directory struct {
	inventory
	root             string // an absolute path
	request          Request
	result           Result
	clientCA, peerCA authority
	// listSigners has clientCA and peerCA, and during a rotation the other CAs that have a key.
	listSigners []authority
	signed      []*x509.RevocationList // lists that need not be signed again
	ledger      ledger
	// formerMembers and revokedBefore are Members and the length of ledger.Revoked before the
	// request.
	formerMembers []Member
	revokedBefore int
	copies        []memberCopy // from Request.RebuildFrom
}

// Apply creates or updates a directory. An invalid request is a usage error, and changes nothing.
func Apply(dir string, r Request) (Result, error) {
	root, err := filepath.Abs(dir)
	if err != nil {
		return Result{}, err
	}
	d := &directory{root: root, request: r}
	if _, err := d.plan(); err != nil { // before the lock creates the directory
		return Result{}, err
	}
	if err := disk.MakeDir(vfs.Default, root); err != nil {
		return Result{}, err
	}
	lock, err := vfs.Default.Lock(d.path(".lock"))
	if err != nil {
		return Result{}, fmt.Errorf("failed to lock %s: %w: check that it is writable, and that "+
			"no other \"kvorum init\" is running", dir, err)
	}
	defer lock.Close()
	err = d.update()
	d.result.Members, d.result.Settings = d.Members, d.Settings
	return d.result, err
}

// plan loads the inventory, and applies the request to it in memory.
func (d *directory) plan() (obsolete []string, _ error) {
	d.inventory, d.result = inventory{Settings: make(map[string]string)}, Result{}
	switch data, err := os.ReadFile(d.path(inventoryFile)); {
	case errors.Is(err, fs.ErrNotExist):
		entries, err := os.ReadDir(d.root)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name()[0] != '.' }) {
			return nil, usage.Errorf("%s is not empty, and has no %s: specify a new directory, or "+
				"one that \"kvorum init\" has created", d.root, inventoryFile)
		}
		d.Token, d.RootPassword = strings.ToLower(rand.Text()), rand.Text()
		d.KubernetesShares = true
	case err != nil:
		return nil, err
	default:
		if err := json.Unmarshal(data, &d.inventory); err != nil {
			return nil, d.damaged(inventoryFile, err)
		}
		if d.Token == "" || d.RootPassword == "" || d.Settings == nil {
			return nil, d.damaged(inventoryFile, errors.New("required fields are missing"))
		}
	}
	if err := d.planRebuild(); err != nil {
		return nil, err
	}
	for _, name := range d.Created {
		if _, err := os.Stat(d.path(name)); err != nil && !d.mayLack(name) {
			return nil, d.missing(name, errors.Unwrap(err))
		}
	}
	if err := d.loadLedger(); err != nil {
		return nil, err
	}
	d.adoptCopies()
	if err := cmp.Or(d.checkAuthorities(), d.checkArchiveKeys()); err != nil {
		return nil, err
	}
	if err := d.planRotation(); err != nil {
		return nil, err
	}
	if err := d.planUnrevoke(); err != nil {
		return nil, err
	}
	d.formerMembers, d.result.IsNew = slices.Clone(d.Members), len(d.Created) == 0
	r := d.request
	r.Remove = nil
	for _, name := range d.request.Remove {
		if _, wasRemoved := d.ledger.Removals[name]; d.lists(name) || !wasRemoved {
			r.Remove = append(r.Remove, name)
		}
	}
	return d.apply(r)
}

func (d *directory) update() error {
	obsolete, err := d.plan()
	if err != nil {
		return err
	}
	if err := d.saveLegacyConfigs(); err != nil {
		return err
	}
	if err := d.writeCopies(); err != nil {
		return err
	}
	if err := d.revokeRemoved(); err != nil {
		return err
	}
	for _, name := range obsolete {
		if err := d.remove(name); err != nil {
			return err
		}
	}
	if err := d.saveInventory(); err != nil {
		return err
	}
	if err := d.prepareStep(); err != nil {
		return err
	}
	shared, err := d.loadShared()
	if err != nil {
		return err
	}
	for _, name := range d.Clients {
		if err := d.issueClient(name); err != nil {
			return err
		}
	}
	for _, m := range d.Members {
		if err := d.writeMember(m, shared); err != nil {
			return err
		}
	}
	adminEnv := d.adminEnv(filepath.ToSlash(d.root), clientsDir+"/root")
	if err := d.write("admin.env", adminEnv); err != nil {
		return err
	}
	return d.complete()
}

// complete follows the last certificate. It publishes the revocations, and records the run.
func (d *directory) complete() error {
	if err := d.writeLists(); err != nil {
		return err
	}
	if err := d.recordCertificates(); err != nil {
		return err
	}
	if err := d.saveLedger(); err != nil {
		return err
	}
	for _, ca := range []authority{d.clientCA, d.peerCA} {
		if !ca.Leaf.NotAfter.After(d.result.Expires) {
			d.result.CAExpiresFirst = true
		}
	}
	d.warnOfReadableSecrets()
	if d.result.IsNew {
		d.warnOfOtherCluster()
	}
	return d.completeStep()
}

// remove deletes a file or a member's directory. A member that the request adds again loses only
// its private keys, which its former machine still has, and the script.
func (d *directory) remove(name string) (err error) {
	if err := os.RemoveAll(d.path(previousDir + "/" + name)); err != nil {
		return err
	}
	if !slices.ContainsFunc(d.Members, func(m Member) bool { return m.Name == name }) {
		return os.RemoveAll(d.path(name))
	}
	for _, file := range []string{"install.sh", "server.key", "peer.key", "root.key"} {
		err = cmp.Or(err, os.RemoveAll(d.path(name+"/"+file)))
	}
	return err
}

// loadShared loads or creates the CAs and the archive key. It returns the files for all members.
func (d *directory) loadShared() (files map[string][]byte, err error) {
	if d.clientCA, err = d.loadSigner("ca"); err != nil {
		return nil, err
	}
	if d.peerCA, err = d.loadSigner("peer-ca"); err != nil {
		return nil, err
	}
	if err := d.loadListSigners(); err != nil {
		return nil, err
	}
	files = map[string][]byte{"ca.crt": d.clientCA.bundle, "peer-ca.crt": d.peerCA.bundle}
	if err := d.saveLedger(); err != nil {
		return nil, err
	}
	d.Created = append(d.authorityFiles(), ledgerFile)
	if d.Settings["archive"] != "" {
		d.Created = append(d.Created, archiveKey)
		if files[archiveKey], err = d.loadArchiveKeys(); err != nil {
			return nil, err
		}
	}
	return files, d.saveInventory()
}

func (d *directory) saveInventory() error {
	data, err := json.MarshalIndent(d.inventory, "", "  ")
	if err != nil {
		return err
	}
	return d.write(inventoryFile, append(data, '\n'))
}

func (d *directory) readOrCreate(name string, create func() ([]byte, error)) ([]byte, error) {
	data, err := os.ReadFile(d.path(name))
	if !errors.Is(err, fs.ErrNotExist) {
		return data, err
	}
	if data, err = create(); err != nil {
		return nil, err
	}
	return data, d.write(name, data)
}

// write replaces a file unless it has that content. Only certificates are readable by other users.
func (d *directory) write(name string, data []byte) error {
	path, mode := d.path(name), fs.FileMode(0o600)
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return nil
	}
	if filepath.Ext(name) == ".crt" {
		mode = 0o644
	}
	d.result.Written = append(d.result.Written, name)
	return cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), osfile.WriteOutput(path, data, mode))
}

func (d *directory) path(name string) string { return filepath.Join(d.root, name) }

// missing is like damaged, for a file in Created.
func (d *directory) missing(name string, err error) error {
	switch {
	case !isAbsent(err):
		return d.damaged(name, err)
	case isAuthorityKey(name):
		return fmt.Errorf("%w, or replace the CAs with --rotate-ca trust", d.damaged(name, err))
	}
	return fmt.Errorf("%w, or use --rebuild-from with a new one", d.damaged(name, err))
}

func (d *directory) damaged(name string, err error) error {
	if diskerr.IsTemporary(err) {
		return fmt.Errorf("failed to read %s: %w", d.path(name), err)
	}
	return fmt.Errorf("cannot use %s: %w: restore it from your copy of the directory", d.path(name),
		err)
}
