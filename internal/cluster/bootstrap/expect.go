package bootstrap

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// MaxExpect is the maximum size of a cluster formed by discovery.
const MaxExpect = 63

// ErrConflict is returned if the cluster's state contradicts this member's configuration or
// bootstrap record, so that retrying cannot help.
var ErrConflict = errors.New("cannot join or bootstrap the cluster")

// ExpectConfig configures Expect.
type ExpectConfig struct {
	// Name, PeerURLs (sorted) and Token describe this member. Count is the size of the new cluster.
	Name     string
	PeerURLs []string
	Token    string
	Count    int
	// OnlyJoins makes this member wait for a cluster that others bootstrap, ignoring any bootstrap
	// record.
	OnlyJoins bool
	// HasData is Candidate.HasData.
	HasData bool
	// FS and Dir locate the data directory, which holds the bootstrap record.
	FS  vfs.FS
	Dir string
	// ClusterID derives the cluster ID from a set of initial members.
	ClusterID func(Members) uint64
}

// Expect implements --bootstrap-expect: it waits until the expected number of members agree on the
// initial cluster.
type Expect struct {
	cfg ExpectConfig

	mu   sync.Mutex
	self Candidate // published to peers; guarded by mu
	// agreed is the parsed form of self.Agreed. It is owned by Step.
	agreed Members
}

// Outcome is the result of discovery for a member without data.
type Outcome struct {
	// Begin holds the initial members if this member is one of them.
	Begin Members
	// Running is the cluster if it is already running.
	Running *Cluster
}

// NewExpect returns an Expect, loading the bootstrap record of an earlier start if there is one.
func NewExpect(cfg ExpectConfig) (*Expect, error) {
	if cfg.Count < 1 || cfg.Count > MaxExpect {
		return nil, fmt.Errorf("invalid expected number of members %d: must be from 1 to %d",
			cfg.Count,
			MaxExpect)
	}
	instance := make([]byte, 8)
	rand.Read(instance) // never fails
	e := &Expect{cfg: cfg, self: Candidate{
		Instance: hex.EncodeToString(instance), Name: cfg.Name, PeerURLs: cfg.PeerURLs,
		Token: cfg.Token, Expect: cfg.Count, OnlyJoins: cfg.OnlyJoins, HasData: cfg.HasData,
	}}
	if cfg.OnlyJoins {
		return e, nil
	}
	if err := e.AllowBootstrap(); err != nil {
		return nil, err
	}
	return e, nil
}

// AllowBootstrap loads the bootstrap record, if there is one, and clears OnlyJoins. It changes
// nothing if it fails, and must not be called concurrently with Step.
func (e *Expect) AllowBootstrap() error {
	cfg := e.cfg
	r, err := readRecord(cfg.FS, cfg.Dir)
	if err != nil {
		return err
	}
	if r != nil && (r.Token != cfg.Token || !slices.Equal(r.Members[cfg.Name], cfg.PeerURLs)) {
		return fmt.Errorf("%w: this member is configured as %s at %s, but previously agreed to "+
			"bootstrap the cluster %s: restore its earlier name, peer URLs and cluster "+
			"token, or, if no member of that cluster is running, remove the file %s from "+
			"every member's data directory", ErrConflict, cfg.Name,
			strings.Join(cfg.PeerURLs, ","), r.Members, RecordFile)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.cfg.OnlyJoins, e.self.OnlyJoins = false, false
	if r != nil {
		e.agreed, e.self.Agreed = r.Members, r.Members.String()
	}
	return nil
}

// MayBootstrap reports whether Step can make this member an initial member.
func (e *Expect) MayBootstrap() bool { return !e.cfg.OnlyJoins }

// ServeHTTP returns this member's Candidate. It is served at CandidatePath on the peer addresses
// until the member starts.
func (e *Expect) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	e.mu.Lock()
	self := e.self
	e.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(self)
}

// Step takes the results of probing all peers, and advances by at most one bootstrap state
// (probing, agreed, started). waits is the reason to keep waiting. The error wraps ErrConflict if
// retrying cannot help.
func (e *Expect) Step(found []ProbeResult, failed []error) (out Outcome, waits string, err error) {
	v := e.view(found)
	switch {
	case v.cluster != nil:
		return e.handleRunningCluster(v.cluster)
	case v.problem != "":
		return out, v.problem, nil
	case e.cfg.OnlyJoins:
		return out, "no cluster is running, and this member only joins one", nil
	}
	sees := v.set()
	// An unreachable address may belong to a running cluster, so do not bootstrap until all
	// addresses respond.
	if e.publishSeen(sees.String()); len(sees) < e.cfg.Count || len(failed) > 0 {
		return out, strings.Join(append([]string{
			fmt.Sprintf("found %d of %d members: %s", len(sees), e.cfg.Count, sees.names()),
		}, reasons(failed)...), "; "), nil
	}
	waits, err = e.converge(v, sees)
	if err != nil || waits != "" {
		return out, waits, err
	}
	return Outcome{Begin: e.agreed}, "", nil
}

// maxReasons limits the number of errors in one log line.
const maxReasons = 3

func reasons(failed []error) (out []string) {
	for _, err := range failed[:min(len(failed), maxReasons)] {
		out = append(out, err.Error())
	}
	return out
}

// view holds the candidates and the running cluster that one round of probes found.
type view struct {
	candidates map[string]Candidate // by name, including this member
	cluster    *Cluster
	// problem is the reason why the candidates cannot form a cluster yet.
	problem string
}

func (v view) set() Members {
	m := Members{}
	for name, c := range v.candidates {
		m[name] = c.PeerURLs
	}
	return m
}

func (e *Expect) view(found []ProbeResult) view {
	v := view{candidates: map[string]Candidate{e.cfg.Name: e.self}}
	taken := make(map[string]string) // peer URL -> name
	for _, u := range e.cfg.PeerURLs {
		taken[u] = e.cfg.Name
	}
	for _, a := range found {
		if a.Cluster != nil {
			if v.cluster != nil && v.cluster.ID != a.Cluster.ID {
				v.problem = fmt.Sprintf("discovered two running clusters, %x at %s and %x at %s: "+
					"correct --discover", v.cluster.ID, v.cluster.At, a.Cluster.ID, a.At)
				v.cluster = nil
				return v
			}
			v.cluster = a.Cluster
			continue
		}
		if problem := v.add(*a.Candidate, a.At, e.self, taken); problem != "" && v.problem == "" {
			v.problem = problem
		}
	}
	return v
}

// add adds a candidate to the view, or returns a description of the conflict.
func (v view) add(c Candidate, at string, self Candidate, taken map[string]string) string {
	if c.Instance == self.Instance {
		return "" // this member itself
	}
	if c.OnlyJoins {
		return "" // it does not take part in the bootstrap
	}
	old, again := v.candidates[c.Name]
	switch {
	case again && old.Instance == c.Instance:
		return "" // the same process at another address
	case again:
		return fmt.Sprintf("two members are named %s, with peer URLs %s and %s: give each a "+
			"unique --name", c.Name, strings.Join(old.PeerURLs, ","),
			strings.Join(c.PeerURLs, ","))
	case c.Expect != self.Expect:
		return fmt.Sprintf("%s at %s expects %d members, but this member expects %d: use the "+
			"same --bootstrap-expect on all members", c.Name, at, c.Expect, self.Expect)
	case c.Token != self.Token:
		return fmt.Sprintf("%s at %s has cluster token %q, but this member has %q: use the same "+
			"--initial-cluster-token on all members", c.Name, at, c.Token, self.Token)
	}
	for _, u := range c.PeerURLs {
		if other, ok := taken[u]; ok {
			return fmt.Sprintf("%s and %s have the same peer URL %s: correct "+
				"--initial-advertise-peer-urls", other, c.Name, u)
		}
		taken[u] = c.Name
	}
	v.candidates[c.Name] = c
	return ""
}

// handleRunningCluster returns the outcome when a running cluster is found.
func (e *Expect) handleRunningCluster(c *Cluster) (Outcome, string, error) {
	switch {
	case e.agreed == nil:
		return Outcome{Running: c}, "", nil
	case e.cfg.ClusterID(e.agreed) == c.ID:
		return Outcome{Begin: e.agreed, Running: c}, "", nil
	}
	return Outcome{}, "",
		fmt.Errorf("%w: this member agreed to bootstrap cluster %x with %s, but cluster %x is "+
			"running at %s: to join the running cluster, remove the file %s from the data "+
			"directory %s",
			ErrConflict, e.cfg.ClusterID(e.agreed), e.agreed, c.ID, c.At, RecordFile, e.cfg.Dir)
}

// publishSeen publishes the set of members that this member sees.
func (e *Expect) publishSeen(set string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.self.Sees = set
}

// converge records that this member agrees to bootstrap with the members in sees, and checks if
// those members have agreed too. It returns the reason to keep waiting, or "" when the cluster in
// e.agreed can start.
func (e *Expect) converge(v view, sees Members) (waits string, err error) {
	text := sees.String()
	switch {
	case len(sees) > e.cfg.Count:
		return fmt.Sprintf("found %d members (%s), but --bootstrap-expect is %d: correct "+
			"--bootstrap-expect, or start the extra members only after the cluster is running",
			len(sees), sees.names(), e.cfg.Count), nil
	case e.agreed != nil && e.self.Agreed != text:
		return fmt.Sprintf("this member agreed to bootstrap the cluster %s, but found %s: "+
			"restart the missing members or, if no member of that cluster is running, remove the "+
			"file %s from every member's data directory", e.agreed, sees, RecordFile), nil
	}
	for _, name := range slices.Sorted(maps.Keys(v.candidates)) {
		if c := v.candidates[name]; name != e.cfg.Name && c.Sees != text && c.Agreed != text {
			return fmt.Sprintf("%s does not see the same members yet (it sees %q)", name, c.Sees),
				nil
		}
	}
	if e.agreed == nil {
		if err := e.agree(sees); err != nil {
			return "", err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(v.candidates)) {
		if c := v.candidates[name]; name != e.cfg.Name && c.Agreed != text {
			return name + " has not agreed yet", nil
		}
	}
	return "", nil
}

// agree writes the initial member set to the bootstrap record, and only then publishes to peers
// that this member has agreed to it.
func (e *Expect) agree(set Members) error {
	if err := writeRecord(e.cfg.FS, e.cfg.Dir, record{
		Format: recordFormat, Token: e.cfg.Token, Members: set,
	}); err != nil {
		return fmt.Errorf("failed to write bootstrap record: %w", err)
	}
	e.agreed = set
	e.mu.Lock()
	defer e.mu.Unlock()
	e.self.Agreed = set.String()
	return nil
}
