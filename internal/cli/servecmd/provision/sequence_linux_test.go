package provision

import (
	"bytes"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/usage"
)

var sequences = flag.Int("sequences", 4, "number of seeds for TestSequences")

const stepsPerSequence = 14

// TestSequences runs the steps of "kvorum init" and their installation in random order, with
// omissions, repeats and a member that is down. After each step, the cluster has its quorum, valid
// credentials work, and revoked ones fail.
func TestSequences(t *testing.T) {
	testrun.RequireE2E(t)
	t.Setenv("GODEBUG", "tlsmlkem=0") // cheaper handshakes
	for seed := range *sequences {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newSequence(t, uint64(seed))
			for range stepsPerSequence {
				s.step()
			}
		})
	}
}

// sequence is a cluster of three members, and what its operator has done.
type sequence struct {
	t      *testing.T
	random *rand.Rand
	dir    string
	now    time.Time
	last   Request
	// version grows with each run that may change the directory.
	version int

	voters []*machine
	// successors has the machines that the directory lists, but that are no members yet.
	successors map[string]*machine
	machines   int
	// saved has the copies for Request.RebuildFrom, after the directory was lost.
	saved       string
	credentials []*credential
}

// credential is a certificate for the client port that the directory has issued.
type credential struct {
	// owner is "" if the directory that has issued the certificate is lost.
	owner string
	chain []*x509.Certificate
	// isRevoked is its state in the directory. removal counts the removals of its owner since then.
	isRevoked, wasRevoked bool
	removals              int
	// rejectedBy has the machines that have enforced the current revocation.
	rejectedBy map[*machine]bool
	// verified caches the results of verify, by the content of the CA file.
	verified map[string][][]*x509.Certificate
}

// verify returns the chains to the CAs in a file, if there are any.
func (c *credential) verify(cas []byte) [][]*x509.Certificate {
	if _, found := c.verified[string(cas)]; !found {
		o := x509.VerifyOptions{
			Roots: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		}
		o.Roots.AppendCertsFromPEM(cas)
		c.verified[string(cas)], _ = c.chain[0].Verify(o)
	}
	return c.verified[string(cas)]
}

func newSequence(t *testing.T, seed uint64) *sequence {
	s := &sequence{
		t: t, random: rand.New(rand.NewPCG(seed, 0)), dir: t.TempDir(),
		now: time.Now().Add(-time.Hour), successors: make(map[string]*machine),
	}
	first := Request{Clients: []string{"app"}}
	for _, name := range []string{"a", "b", "c"} {
		s.voters = append(s.voters, s.newMachine(name))
		first.Members = append(first.Members, s.voters[len(s.voters)-1].argument())
	}
	s.run(first)
	for _, m := range s.voters {
		s.install(m)
		m.start()
	}
	s.check()
	return s
}

func (s *sequence) newMachine(name string) *machine {
	s.machines++
	return newMachine(s.t, name, s.machines, func() []*machine { return s.voters })
}

func pick[T any](s *sequence, choices ...T) T { return choices[s.random.IntN(len(choices))] }

// step makes one change. Most changes of the directory are followed by some installations.
func (s *sequence) step() {
	m := pick(s, s.voters...)
	switch n := s.random.IntN(20); {
	case n < 2:
		s.toggle(m)
		s.check()
		return
	case n < 4:
		s.replace()
		return
	case n < 10:
		s.run(Request{RotateCA: s.nextRotationStep()})
	case n < 12:
		s.run(Request{Remove: []string{"app"}, Clients: pick(s, nil, []string{"app"})})
	case n < 14:
		s.run(Request{Unrevoke: []string{pick(s, "app", m.name)}})
	case n < 15: // its keys have leaked, and the operator does not stop it first
		s.run(Request{Remove: []string{m.name}, Members: []string{s.listed(m).argument()}})
	case n < 17:
		next := s.newMachine(m.name)
		if s.run(Request{Remove: []string{m.name}, Members: []string{next.argument()}}) {
			s.successors[m.name] = next
		}
	case n < 18:
		s.run(pick(s, Request{Renew: true}, Request{Remove: []string{m.name}}))
	case n < 19:
		s.run(s.last)
	default:
		s.rebuild()
	}
	for _, i := range s.random.Perm(len(s.voters))[:pick(s, 0, 1, 2, 3, 3, 3)] {
		if s.install(s.voters[i]) { // nothing else in this step affects a member
			s.check()
		}
	}
}

// listed returns the machine that the directory has under the name of m.
func (s *sequence) listed(m *machine) *machine {
	if next := s.successors[m.name]; next != nil {
		return next
	}
	return m
}

func (s *sequence) inventory() inventory {
	d := &directory{root: s.dir}
	_, err := d.plan()
	must(s.t, err)
	return d.inventory
}

func (s *sequence) nextRotationStep() string {
	next := map[string]string{
		"": StepTrust, StepTrust: StepSwitch, StepSwitch: StepFinish, StepFinish: StepTrust,
	}[s.inventory().Rotation.Step]
	return pick(s, next, next, next, next, StepUndo, pick(s, StepTrust, StepSwitch, StepFinish))
}

// run reports whether "kvorum init" has accepted a request.
func (s *sequence) run(r Request) bool {
	s.now = s.now.Add(time.Duration(s.random.IntN(4)-1) * time.Second) // a clock can go back
	r.Now, r.ValidFor = s.now, 48*time.Hour
	result, err := Apply(s.dir, r)
	s.t.Logf("init: members %v, clients %v, remove %v, unrevoke %v, renew %t, rotate %q: %v",
		r.Members, r.Clients, r.Remove, r.Unrevoke, r.Renew, r.RotateCA, err)
	if errors.As(err, new(*usage.Error)) {
		return false
	}
	must(s.t, err)
	s.version, s.last = s.version+1, r
	for _, c := range s.credentials {
		if slices.Contains(r.Unrevoke, c.owner) && c.removals == 1 {
			c.isRevoked, c.removals = false, 0
			clear(c.rejectedBy)
		}
		if slices.ContainsFunc(result.Revoked, func(r Removal) bool { return r.Name == c.owner }) {
			c.isRevoked, c.wasRevoked = true, true
			c.removals++
		}
	}
	for _, name := range r.Unrevoke {
		for _, c := range s.credentials {
			if c.owner == name && c.removals > 0 { // no later withdrawal refers to its removal
				c.removals = 2
			}
		}
	}
	s.remember("app", "clients/app.crt")
	for _, m := range s.voters {
		s.remember(m.name, m.name+"/root.crt")
	}
	return true
}

func (s *sequence) remember(owner, file string) {
	chain, err := readCertificates(filepath.Join(s.dir, file))
	must(s.t, err)
	isKnown := func(c *credential) bool { return c.chain[0].Equal(chain[0]) }
	if len(chain) > 0 && !slices.ContainsFunc(s.credentials, isKnown) {
		s.credentials = append(s.credentials, &credential{
			owner: owner, chain: chain, rejectedBy: make(map[*machine]bool),
			verified: make(map[string][][]*x509.Certificate),
		})
	}
}

// install installs the current files of m, if the directory has any, and the script accepts them.
func (s *sequence) install(m *machine) bool {
	isListed := func(listed Member) bool { return listed.PeerURL() == m.url() }
	if !slices.ContainsFunc(s.inventory().Members, isListed) {
		return false
	}
	dir := filepath.Join(s.dir, m.name)
	err := m.install(dir)
	s.t.Logf("install %s: %v", m.name, err)
	own, _ := os.ReadFile(filepath.Join(m.etc, revokedFile))
	complete, _ := os.ReadFile(filepath.Join(s.dir, revokedFile))
	if err == nil && !lacksStatement([][]byte{own}, [][]byte{complete}) {
		m.installed = s.version
	}
	return err == nil
}

// toggle starts a member, or stops it if "kvorum status --can-stop" would agree.
func (s *sequence) toggle(m *machine) {
	if m.running() == nil {
		s.t.Log("start", m.name)
		m.start()
		return
	}
	others := slices.DeleteFunc(slices.Clone(s.voters), func(v *machine) bool { return v == m })
	if len(largestGroup(others)) > 1 {
		s.t.Log("stop", m.name)
		m.setProcess(nil)
	}
}

// replace installs a successor. It replaces the member if it can reach all others, like a learner
// that has caught up with any leader.
func (s *sequence) replace() {
	i := slices.IndexFunc(s.voters, func(m *machine) bool { return s.successors[m.name] != nil })
	if i < 0 {
		return
	}
	former, next := s.voters[i], s.successors[s.voters[i].name]
	if !s.install(next) {
		return
	}
	next.start()
	s.exchange(append(slices.Clone(s.voters), next))
	replaced := slices.Clone(s.voters)
	replaced[i] = next
	if len(largestGroup(replaced)) < len(replaced) {
		next.setProcess(nil)
		s.check() // the attempt must not have harmed the cluster
		return
	}
	s.t.Log("replace", former.name)
	s.voters = replaced
	former.setProcess(nil)
	delete(s.successors, former.name)
	s.check()
}

// rebuild loses the directory, and recreates it from the running members. If the previous rebuild
// is still at its first step, it adds the members that have come back instead.
func (s *sequence) rebuild() {
	if !s.inventory().Rotation.keepsCertificates() {
		s.dir, s.saved = s.t.TempDir(), s.t.TempDir()
		clear(s.successors)
		// The new directory has no names, and lacks the changes that were not installed.
		s.credentials = slices.DeleteFunc(s.credentials, func(c *credential) bool {
			return c.owner != "" && (!c.isRevoked || len(c.rejectedBy) == 0)
		})
		for _, c := range s.credentials {
			c.owner = ""
		}
	}
	for _, m := range s.voters {
		target := filepath.Join(s.saved, m.name)
		if _, err := os.Stat(target); err != nil && m.running() != nil {
			must(s.t, os.CopyFS(target, os.DirFS(m.etc)))
		}
	}
	s.t.Log("rebuild")
	s.run(Request{RebuildFrom: s.saved, Clients: []string{"app"}})
	// The members' certificates come from the copies, and the lost CAs may have revoked them.
	for _, c := range s.credentials {
		if c.owner != "app" {
			c.owner = ""
		}
	}
}

// exchange lets the lists spread: to a neighbor, on from there, and back for the confirmations.
func (s *sequence) exchange(machines []*machine) {
	for range 3 {
		for _, m := range machines {
			if p := m.running(); p != nil {
				p.exchange.Round(s.t.Context())
			}
		}
	}
}

// largestGroup returns a machine and those with which it is connected in both directions.
func largestGroup(machines []*machine) (largest []*machine) {
	groups := make(map[*machine][]*machine)
	for i, m := range machines {
		for _, other := range machines[:i] {
			if m.reaches(other) && other.reaches(m) {
				groups[m], groups[other] = append(groups[m], other), append(groups[other], m)
			}
		}
	}
	for _, m := range machines {
		if len(groups[m]) >= len(largest) {
			largest = append(groups[m], m)
		}
	}
	return largest
}

func (s *sequence) check() {
	s.exchange(s.voters)
	group := largestGroup(s.voters)
	if len(group) < 2 {
		s.t.Fatal("the cluster has lost its quorum")
	}
	isInstalled := slices.ContainsFunc(group, func(m *machine) bool {
		return m.installed == s.version
	})
	rotation := s.inventory().Rotation
	for _, m := range s.voters {
		if m.running() == nil {
			continue
		}
		own, _ := os.ReadFile(filepath.Join(m.etc, "ca.crt"))
		current, _ := os.ReadFile(filepath.Join(s.dir, "ca.crt"))
		// During a rotation, both CAs sign the lists, so they also reach a member that lags a step.
		bothSign := rotation.inProgress() && !rotation.Keyless &&
			!slices.ContainsFunc(parseCertificates(own), func(ca *x509.Certificate) bool {
				return !slices.ContainsFunc(parseCertificates(current), ca.Equal)
			})
		isCurrent := isInstalled && slices.Contains(group, m) &&
			(bytes.Equal(own, current) || bothSign)
		for _, c := range s.credentials {
			s.checkCredential(m, c, isCurrent)
		}
	}
}

// checkCredential checks one credential on one member. isCurrent is set if that member must have
// all revocations and withdrawals of the directory.
func (s *sequence) checkCredential(m *machine, c *credential, isCurrent bool) {
	isAdmitted, isTrusted := m.admits(c)
	isLost := c.owner == ""
	mustFail := c.isRevoked && (c.rejectedBy[m] || (isCurrent && !isLost))
	mustWork := !c.isRevoked && !isLost && isTrusted && (isCurrent || !c.wasRevoked)
	if (mustFail && isAdmitted) || (mustWork && !isAdmitted) {
		s.t.Fatalf("%s admits a certificate of %q: %t, but it is revoked: %t", m.name, c.owner,
			isAdmitted, c.isRevoked)
	}
	if mustFail && isTrusted {
		c.rejectedBy[m] = true
	}
}
