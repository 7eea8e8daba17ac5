package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Obstacle is a reason not to stop a machine.
type Obstacle struct {
	// Cluster is the name of a logical cluster, or "" for the root.
	Cluster string `json:"logical_cluster,omitempty"`
	Reason  string `json:"reason"`
	// Findings are the causes. There are none if the store is healthy but too small.
	Findings Findings `json:"findings,omitempty"`
	// Temporary is set if the store is serving, and can do without the machine once the other
	// members have recovered.
	Temporary bool `json:"-"`
}

// String returns the reason, preceded by the logical cluster if there is one.
func (o Obstacle) String() string { return Finding{Cluster: o.Cluster, Message: o.Reason}.String() }

// CanStop returns the obstacles to stopping the machine of a member of the root. There are none if
// every store keeps a quorum of confirmed copies on other machines, and the machine's members can
// restart from their files. An unknown fact counts against the stop.
func CanStop(f Facts, member Member) (all []Obstacle) {
	stays := func(m Member) bool {
		return m.Confirmed && !m.Stopping &&
			!f.Root.any(func(root Member) bool { return root.Stopping && root.Name == m.Name })
	}
	for i, s := range f.stores() {
		stops := func(m Member) bool { return m.ID == member.ID }
		if i > 0 {
			stops = func(m Member) bool { return m.Name == member.Name }
			if !s.any(func(m Member) bool { return stops(m) && !m.Stopped }) {
				continue // the machine contributes nothing, so even a broken store loses nothing
			}
		}
		if reason, causes := s.obstacle(stops, stays); reason != "" {
			all = append(all, Obstacle{s.Name, reason, causes, s.mayRecover(member, causes)})
		}
		if !member.Running {
			break // its logical clusters would only repeat that
		}
	}
	return all
}

var tlsFailure = textutil.Regexp(`TLS|tls:|certificate`)

func (s Store) obstacle(stops, stays func(Member) bool) (reason string, causes Findings) {
	all := s.Findings()
	if causes := all.with(blocksAll); len(causes) > 0 {
		return "the quorum cannot be determined", causes
	}
	if s.Deleted {
		if !slices.ContainsFunc(all, func(f Finding) bool {
			return f.Code != DeletedCopyMissing && f.Code != Displaced
		}) {
			return "", nil
		}
		return "the data of this deleted cluster is being copied", all
	}
	if s.Creating || s.any(func(m Member) bool { return m.Joint }) {
		return "a membership change is in progress", nil
	}
	target := s.Members[slices.IndexFunc(s.Members, stops)]
	switch own := all.about(target); {
	case !target.Running:
		return target.label() + " does not respond, so its files cannot be checked", own
	case len(own.with(noRestart)) > 0:
		return target.label() + " would not restart intact", own.with(noRestart)
	}
	// Other connection failures may affect only the observer, as behind a firewall.
	rejecting := all.Where(func(f Finding) bool {
		return f.Code == BadEndpoint && tlsFailure().MatchString(f.detail)
	})
	serves := func(m Member) bool { return m.votes() && len(rejecting.about(m)) == 0 }
	keepsServing := func(m Member) bool { return serves(m) && stays(m) && !stops(m) }
	if len(rejecting) > 0 && serves(target) && !s.any(keepsServing) {
		return target.label() + " is the last voter to which clients can connect", rejecting
	}
	configurations := s.configurations()
	if target.Joining { // it may be promoted just before it stops
		configurations = append(configurations, s.intendedVoters())
	}
	if s.Changing && slices.Contains(s.Machines, target.Name) { // the others may leave
		configurations = append(configurations, s.keys(func(m Member) bool {
			return slices.Contains(s.Machines, m.Name)
		}))
	}
	for _, voters := range configurations {
		have, need := s.reliableVotes(voters, all, func(m Member) bool {
			return stays(m) && !stops(m)
		})
		if have >= need {
			continue
		}
		causes = all.with(unsound | noWitness | transient | explainsQuorum)
		reason = fmt.Sprintf("without %s, %d of the %d votes that a quorum needs would remain",
			target.label(), have, need)
		switch {
		case len(causes) > 0:
		case len(voters) < 3 && s.Witness() == nil:
			reason += ": grow the cluster to three voters, or accept an outage"
		case s.any(func(m Member) bool { return m.votes() && !stays(m) }):
			reason += ": another voter is shutting down, or has not confirmed a read"
		}
		return reason, causes
	}
	return "", nil
}

// mayRecover reports whether an obstacle to stopping a member is Temporary.
func (s Store) mayRecover(stopping Member, causes Findings) bool {
	voters := len(s.intendedVoters())
	needsOperator := slices.ContainsFunc(causes, func(f Finding) bool {
		return f.has(blocksAll) && !f.has(transient) ||
			f.has(noRestart) && f.Member == stopping.label()
	})
	return s.Deleted || s.mayHaveLeader() && !needsOperator &&
		(voters > 2 || voters == 2 && s.Witness() != nil)
}

// key identifies a voter. The ID of a logical cluster's member is unknown while it does not run.
func (m Member) key() string { return cmp.Or(m.ID, "on "+m.Name) }

func (s Store) keys(test func(Member) bool) (keys []string) {
	for _, m := range s.Members {
		if test(m) {
			keys = append(keys, m.key())
		}
	}
	return keys
}

func (s Store) intendedVoters() []string {
	return s.keys(func(m Member) bool { return !m.Learner || m.Joining })
}

// configurations returns at least one set of voters that may be in effect. A member that has just
// served a read has the current one.
func (s Store) configurations() (all [][]string) {
	for _, m := range s.Members {
		if (m.Confirmed || m.Leads) && m.Voters != nil {
			all = append(all, m.Voters)
		}
	}
	switch {
	case all != nil:
		return all
	case s.Name != "": // a learner may stand in for a lost voter, which no machine reports
		return [][]string{s.intendedVoters()}
	}
	return [][]string{s.keys(func(m Member) bool { return !m.Learner })}
}

// lacksVoter reports whether a voter is not running. Its machine may already run its replacement.
func (s Store) lacksVoter() bool {
	return s.any(func(leader Member) bool {
		return leader.Leads && slices.ContainsFunc(leader.Voters,
			func(id string) bool { return s.Member(id) == nil })
	})
}

// withWitness adds the witness, if it votes, to a count of the votes of some voters.
func (s Store) withWitness(votes, voters int, usable bool) (have, need int) {
	if w := s.Witness(); w != nil && w.ID != "" {
		if voters++; usable && w.CountsTowardQuorum() {
			votes++
		}
	}
	return votes, voting.Quorum(voters)
}

// reachableVotes counts the votes that the store has now.
func (s Store) reachableVotes() (have, need int) {
	return s.withWitness(s.count(Member.votes), len(s.configurations()[0]), true)
}

// reliableVotes counts the votes that the best candidate would get in an election among the members
// that pass a test.
func (s Store) reliableVotes(
	voters []string, all Findings, test func(Member) bool,
) (have, need int) {
	faults := all.with(unsound)
	counts := func(m Member) bool {
		return m.votes() && slices.Contains(voters, m.key()) && test(m) && len(faults.about(m)) == 0
	}
	for _, candidate := range s.Members {
		if counts(candidate) {
			have = max(have, s.count(func(m Member) bool {
				return counts(m) && m.replicatesTo(candidate) && candidate.replicatesTo(m)
			}))
		}
	}
	return s.withWitness(have, len(voters), len(all.with(noWitness)) == 0)
}

// tolerates returns how many voters may fail if the most important one fails first.
func (s Store) tolerates(all Findings) int {
	least, voters := len(s.Members), s.configurations()[0]
	for _, first := range s.Members {
		have, need := s.reliableVotes(voters, all, func(m Member) bool { return m.ID != first.ID })
		least = min(least, 1+have-need)
	}
	return max(least, 0)
}

// How long readiness waits without any progress on the machine: for an election or a retry, and for
// a copy whose store has a leader.
const (
	retryPatience    = 10 * time.Second
	transferPatience = 2 * time.Minute
)

// CaughtUp reports whether m is a voter with a full copy.
func (m Member) CaughtUp() bool { return m.votes() && m.HasLeader && m.checkCopy() == nil }

// DelaysReadiness reports whether a machine that has started should wait for its copy of s, because
// the next machine is stopped once this one is ready. It does not wait for a copy that cannot
// recover. stalled is the time since any copy on the machine last made progress.
func (s Store) DelaysReadiness(machine string, stalled time.Duration) bool {
	if s.any(func(m Member) bool { return m.Name == machine && m.CaughtUp() }) {
		return false
	}
	broken := slices.ContainsFunc(s.Findings(), func(f Finding) bool {
		return f.Member == machine && (f.Code == CopyFailing || f.has(blocksAll))
	})
	mayBeLed := s.any(func(m Member) bool { return m.HasLeader || m.unknown() })
	if s.Deleted {
		return slices.ContainsFunc(s.Findings(), func(f Finding) bool {
			return f.Member == machine && f.Code == CatchingUp
		}) && (stalled < retryPatience || mayBeLed && stalled < transferPatience)
	}
	if mayBeLed && !broken {
		return stalled < transferPatience
	}
	// Right after the start, the machine may not be connected to its peers yet.
	_, need := s.reachableVotes()
	return s.count(func(m Member) bool { return !m.Stopped }) >= need && stalled < retryPatience
}
