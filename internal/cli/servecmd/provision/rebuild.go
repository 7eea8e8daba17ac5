package provision

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// The members have everything that a lost directory had, except for the CAs' keys and the clients'
// files. A directory that is rebuilt from their copies is therefore at StepTrust of a keyless
// rotation.

// memberCopy is a copy of a member's /etc/kvorum.
type memberCopy struct {
	Member
	token  string
	config *config.Config
	files  map[string][]byte
	// keys and entries are the content of archiveKey and revokedFile, if the member has those.
	keys    *secret.KeyFile
	entries map[string]tlsconfig.Entry
}

// memberCredentials are the files that a member keeps until StepSwitch.
var memberCredentials = []string{
	"server.crt", "server.key", "peer.crt", "peer.key", "root.crt", "root.key",
}

// planRebuild reads the copies below Request.RebuildFrom. It derives the inventory from them,
// unless an earlier run has saved it.
func (d *directory) planRebuild() (err error) {
	if d.request.RebuildFrom == "" {
		return nil
	}
	isNew := len(d.Members) == 0
	if !isNew && !d.Rotation.keepsCertificates() {
		return usage.Errorf("%s already has a cluster: specify a new directory for --rebuild-from",
			d.root)
	}
	if d.copies, err = readCopies(d.request.RebuildFrom); err != nil {
		return usage.Errorf("--rebuild-from: %w", err)
	}
	if isNew {
		d.deriveInventory()
	}
	for _, c := range d.copies {
		if c.token != d.Token {
			return usage.Errorf("--rebuild-from: member %s belongs to cluster %s, not to %s: "+
				"remove its copy", c.Name, c.token, d.Token)
		}
	}
	return nil
}

func readCopies(dir string) (copies []memberCopy, _ error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	const expected = "expected a copy of each member's /etc/kvorum, in a subdirectory of its own"
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		c, err := readCopy(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, fmt.Errorf("%w: %s", err, expected)
		}
		if slices.ContainsFunc(copies, func(o memberCopy) bool { return o.Name == c.Name }) {
			return nil, fmt.Errorf("%s has member %s twice: %s", dir, c.Name, expected)
		}
		copies = append(copies, c)
	}
	if len(copies) == 0 {
		return nil, fmt.Errorf("%s is empty: %s", dir, expected)
	}
	return copies, nil
}

func readCopy(dir string) (c memberCopy, err error) {
	c.files = make(map[string][]byte)
	required := append([]string{"kvorum.yaml", "ca.crt", "peer-ca.crt"}, memberCredentials...)
	optional := []string{"kvorum.yaml.base", revokedFile, archiveKey}
	for _, name := range slices.Concat(required, optional) {
		data, err := readText(filepath.Join(dir, name))
		if err == nil {
			c.files[name] = data
		} else if !isAbsent(err) || slices.Contains(required, name) {
			return c, err
		}
	}
	if err := c.parseFiles(dir); err != nil {
		return c, err
	}
	c.config, err = config.Load(config.Input{
		Arguments: []string{"--config-file", filepath.Join(dir, "kvorum.yaml")},
	})
	if err != nil {
		return c, err
	}
	if c.config.Text("archive-key") == configDir+"/"+archiveKey && c.files[archiveKey] == nil {
		return c, fmt.Errorf("%s has no %s", dir, archiveKey)
	}
	first, _, _ := strings.Cut(c.config.Text("advertise-client-urls"), ",")
	client, err := url.Parse(first)
	if err != nil {
		return c, err
	}
	if c.Member, err = parseMember(c.config.Text("name") + "=" + client.Host); err != nil {
		return c, fmt.Errorf("%s: %w", dir, err)
	}
	c.Joins = c.config.Text("join") != ""
	// A member that has joined has no initial-cluster-token, but the CA's name includes it.
	for _, ca := range parseCertificates(c.files["peer-ca.crt"]) {
		if token, found := strings.CutPrefix(ca.Subject.CommonName, "Kvorum peer-ca "); found {
			c.token, _, _ = strings.Cut(token, " ")
			return c, nil
		}
	}
	return c, errors.New(dir + "/peer-ca.crt has no CA from \"kvorum init\"")
}

// parseFiles rejects a file whose damage would cost the directory a CA, a key or a revocation.
func (c *memberCopy) parseFiles(dir string) (err error) {
	for _, name := range authorityNames {
		path := filepath.Join(dir, name+".crt")
		if _, err := readTrusted(path); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	if data, found := c.files[archiveKey]; found {
		keys, err := parseArchiveKeys(data)
		if err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(dir, archiveKey), err)
		}
		c.keys = &keys
	}
	lists, err := readLists(dir)
	if err != nil {
		return err
	}
	c.entries, err = tlsconfig.ParseEntries(lists...)
	return err
}

func (d *directory) deriveInventory() {
	d.inventory = inventory{
		Token: d.copies[0].token, Clients: []string{auth.Root}, Settings: make(map[string]string),
		Created:  []string{"ca.crt", "peer-ca.crt"},
		Rotation: rotation{Step: StepTrust, Keyless: true, Rebuilt: true},
	}
	for _, c := range d.copies {
		d.RootPassword = cmp.Or(d.RootPassword, c.config.Text("initial-root-password"))
		if !c.Joins {
			d.InitialCluster = cmp.Or(d.InitialCluster, c.config.Text("initial-cluster"))
		}
		for _, key := range []string{"archive", "witness", "memory-budget"} {
			if c.config.Given(key) {
				d.Settings[key] = cmp.Or(d.Settings[key], c.config.Text(key))
			}
		}
		d.KubernetesShares = d.KubernetesShares || c.config.Bool("kubernetes-shares")
	}
	d.RootPassword = cmp.Or(d.RootPassword, rand.Text())
}

// adoptCopies adds the members and the revocations of the copies. A later run can thereby add a
// member that was down during the first.
func (d *directory) adoptCopies() {
	if len(d.copies) == 0 {
		return
	}
	d.copies = slices.DeleteFunc(d.copies, func(c memberCopy) bool {
		_, wasRemoved := d.ledger.Removals[c.Name]
		return wasRemoved
	})
	for _, c := range d.copies {
		d.revokeAsIn(c)
		if d.lists(c.Name) {
			continue
		}
		d.Members = append(d.Members, c.Member)
		d.SANs = append(d.SANs, c.extraHosts()...)
		d.retire(parseCertificates(c.files["ca.crt"]))
		d.retire(parseCertificates(c.files["peer-ca.crt"]))
	}
	d.SANs = slices.Compact(slices.Sorted(slices.Values(d.SANs)))
	d.Rotation.Retired = slices.Compact(slices.Sorted(slices.Values(d.Rotation.Retired)))
	d.warnOfMissingCopies()
}

// warnOfMissingCopies reports the members that the copies name, but that have no copy themselves.
// It is no error, because they may have been removed since.
func (d *directory) warnOfMissingCopies() {
	var missing []string
	for _, c := range d.copies {
		peers := c.config.Text("initial-cluster") + "," + c.config.Text("join")
		for peer := range strings.SplitSeq(peers, ",") {
			_, host, found := strings.Cut(peer, "https://")
			hasHost := func(m Member) bool { return m.PeerURL() == "https://"+host }
			if found && !slices.ContainsFunc(d.Members, hasHost) {
				missing = append(missing, host)
			}
		}
	}
	missing = slices.Compact(slices.Sorted(slices.Values(missing)))
	if len(missing) > 0 {
		d.warn("there is no copy of the members at %s: if \"kvorum member list\" has them, add "+
			"their copies and repeat this command, or --rotate-ca %s will cut them off",
			strings.Join(missing, ", "), StepSwitch)
	}
}

// extraHosts returns the values of --san with which the server certificate was issued.
func (c memberCopy) extraHosts() (hosts []string) {
	if chain := parseCertificates(c.files["server.crt"]); len(chain) > 0 {
		hosts = chain[0].DNSNames
		for _, ip := range chain[0].IPAddresses {
			hosts = append(hosts, ip.String())
		}
	}
	return slices.DeleteFunc(hosts, func(host string) bool {
		return host == c.Host || slices.Contains(loopbackHosts, host)
	})
}

// revokeAsIn adds the revocations and withdrawals of the lost directory to the ledger, unless that
// has a later one.
func (d *directory) revokeAsIn(c memberCopy) {
	for _, text := range slices.Sorted(maps.Keys(c.entries)) {
		s, entry := serial(text), c.entries[text]
		isRevokedLater := slices.ContainsFunc(d.ledger.Revoked, func(r revocation) bool {
			return r.Serial == s && r.Time.After(entry.Time)
		})
		switch {
		case isRevokedLater || !entry.Time.After(d.ledger.withdrawnUntil(s)):
		case entry.Withdrawn:
			d.ledger.withdraw(s, entry.Time)
		default:
			d.ledger.Revoked = slices.DeleteFunc(d.ledger.Revoked, func(r revocation) bool {
				return r.Serial == s && r.Time.Before(entry.Time)
			})
			d.ledger.revoke(revocation{Serial: s, Time: entry.Time})
		}
	}
}

// writeCopies saves the inventory, and creates the files that come from the members.
func (d *directory) writeCopies() error {
	if len(d.copies) == 0 {
		return nil
	}
	if err := d.saveInventory(); err != nil {
		return err
	}
	for _, c := range d.copies {
		files := make(map[string][]byte)
		for _, name := range memberCredentials {
			files[name] = c.files[name]
		}
		// The base lacks the machine's own settings, which install.sh keeps apart.
		files["kvorum.yaml"] = c.files["kvorum.yaml"]
		if base, found := c.files["kvorum.yaml.base"]; found {
			files["kvorum.yaml"] = base
		}
		for _, name := range slices.Sorted(maps.Keys(files)) {
			create := func() ([]byte, error) { return files[name], nil }
			if _, err := d.readOrCreate(c.Name+"/"+name, create); err != nil {
				return err
			}
		}
	}
	if err := d.mergeArchiveKeys(); err != nil {
		return err
	}
	// Until the last of these exists, plan rejects a run without the copies.
	for _, name := range []string{"ca.crt", "peer-ca.crt"} {
		bundle, err := readText(d.path(name))
		if err != nil && !isAbsent(err) {
			return err
		}
		for _, c := range d.copies {
			bundle = appendMissingCAs(bundle, c.files[name])
		}
		if err := d.write(name, bundle); err != nil {
			return err
		}
	}
	return nil
}

// mergeArchiveKeys adds the keys of the copies to archiveKey.
func (d *directory) mergeArchiveKeys() error {
	var files []secret.KeyFile
	data, err := os.ReadFile(d.path(archiveKey))
	if err == nil {
		files = make([]secret.KeyFile, 1)
		files[0], err = parseArchiveKeys(data)
	}
	if err != nil && !isAbsent(err) {
		return d.damaged(archiveKey, err)
	}
	for _, c := range d.copies {
		if c.keys != nil {
			files = append(files, *c.keys)
		}
	}
	if len(files) == 0 {
		return nil
	}
	return d.write(archiveKey, mergeKeyFiles(files))
}

func appendMissingCAs(bundle, more []byte) []byte {
	for _, ca := range parseCertificates(more) {
		if !slices.ContainsFunc(parseCertificates(bundle), ca.Equal) {
			if len(bundle) > 0 && bundle[len(bundle)-1] != '\n' {
				bundle = append(bundle, '\n')
			}
			bundle = append(bundle, encodePEM("CERTIFICATE", ca.Raw)...)
		}
	}
	return bundle
}
