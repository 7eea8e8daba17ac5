package health

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// Facts describes an installation. Members of different releases exchange these types as JSON, so
// fields may only be added.
type Facts struct {
	// Root is the cluster that was queried. That is a logical cluster if its own port was used.
	Root    Store
	Logical []Store `json:",omitempty"`
}

// Store describes the copies of one replicated database.
type Store struct {
	// Name is the name of a logical cluster, and "" in Facts.Root.
	Name    string `json:",omitempty"`
	Members []Member
	// Machines names the machines on which a logical cluster should run.
	Machines []string `json:",omitempty"`
	// Creating is set until a logical cluster admits clients. Changing is set while its members do
	// not match Machines.
	Creating, Changing bool `json:",omitempty"`
	// Deleted is set for a logical cluster whose data is only kept. Its members have just a Name,
	// Observed, HasLeader, and Stopped if there are no files.
	Deleted bool `json:",omitempty"`
	// Observed holds the conditions that belong to no member.
	Observed []Observation `json:",omitempty"`
	// Zones has the zone of each machine, and Drained the machines that may receive no member. Both
	// are set only for a logical cluster.
	Zones   map[string]string `json:",omitempty"`
	Drained []string          `json:",omitempty"`

	root []Member // of the root, whose Setup also applies to its logical clusters
}

// Member describes one copy of a store. IDs are hexadecimal.
type Member struct {
	// Name is also the name of the member's machine.
	ID, Name string `json:",omitempty"`
	// Learner is set for a member without a vote, and Joining if it gets one once it has caught up.
	Learner, Joining bool          `json:",omitempty"`
	Observed         []Observation `json:",omitempty"`
	// Stopped is set if the machine reports that this member of a logical cluster is not running.
	Stopped bool `json:",omitempty"`
	// ConfigMissing is set if the member's startup checks have found no configuration file.
	ConfigMissing bool `json:",omitempty"`

	// Running is set if the member has responded. Otherwise, Observed has the reason, and the
	// remaining fields are zero.
	Running bool `json:",omitempty"`
	// Leads is set for the leader, and HasLeader for any member that follows one.
	Leads, HasLeader bool `json:",omitempty"`
	// Starting is set until the member has every write that was acknowledged before it started.
	// Receiving is set while it receives a snapshot.
	Starting, Receiving bool `json:",omitempty"`
	// Confirmed is set if the member has just served a linearizable read.
	// ReadError is why that read failed. Both are zero if there is no result yet.
	Confirmed bool   `json:",omitempty"`
	ReadError string `json:",omitempty"`
	// CommitStalled is set for a leader whose pending entries have made no progress for StallLimit.
	CommitStalled bool `json:",omitempty"`
	// Stopping is set if the member is shutting down, or is about to.
	Stopping bool `json:",omitempty"`
	// Voters is the member's Raft configuration, or nil if it reports none. Joint is set while that
	// changes.
	Voters []string `json:",omitempty"`
	Joint  bool     `json:",omitempty"`
	// Disconnected lists the peers to which the member has no connection, and Conflicts those with
	// another history.
	Disconnected []string             `json:",omitempty"`
	Conflicts    []memberspb.Conflict `json:",omitempty"`
	// Links has the problems on the way to the peers.
	Links []Link `json:",omitempty"`

	// Archive and Witness are nil if the member has none, and Audited if it is unknown.
	Archive *memberspb.Archive `json:",omitempty"`
	Witness *memberspb.Witness `json:",omitempty"`
	Audited *bool              `json:",omitempty"`
	// Safeguards has the flags that protect a cluster only if they are equal on all members. A
	// missing or empty value is unknown. It is nil in a logical cluster, which inherits the flags.
	Safeguards map[string]string `json:",omitempty"`
	// Zone and Setup are zero in a logical cluster. Setup requires the root role.
	Zone  string `json:",omitempty"`
	Setup *Setup `json:",omitempty"`
	// Version is the Kvorum version, or "" if it is unknown.
	Version string `json:",omitempty"`
	// Scrubbed is when a scrub last verified all files, or zero if none has since the start.
	Scrubbed time.Time `json:",omitzero"`
	// Logical is set for a member of a logical cluster.
	Logical bool `json:",omitempty"`
	// Disk tells apart two processes with one member ID. It is "" if the member reports none.
	Disk    string  `json:",omitempty"`
	Figures Figures `json:",omitzero"`
}

// Figures lets a client display a member that only its peers can reach.
type Figures struct {
	APIVersion           string
	Term, Index, Applied uint64
	Revision, SizeBytes  int64
	Features             memberspb.Features
}

// Observation is a condition that a component has detected.
type Observation struct {
	Code Code
	// Detail fills the placeholder in the texts of the code. It must contain no keys, values or
	// credentials.
	Detail string `json:",omitempty"`
	// Subject is the ID of the affected member if that is not necessarily the observer.
	Subject string `json:",omitempty"`
	// Command and Severity, if set, replace those of the code.
	Command  string   `json:",omitempty"`
	Severity Severity `json:",omitempty"`
	// Cause is set for Unreachable, and may be set for CopyMissing.
	Cause Cause `json:",omitempty"`

	peer string // the other end of a link
}

// Cause is the kind of error that keeps a member from being reached.
type Cause string

// The values of Cause.
const (
	CauseCertificate Cause = "certificate" // the member runs, but a certificate is not accepted
	CauseLink        Cause = "link"        // the member runs behind a faulty link
	CauseUnconfirmed Cause = "unconfirmed" // only a peer has tried, so it may be cut off
	CauseOther       Cause = "other"
)

// Unreached returns the observation of a request that has failed. detail describes its causes.
func Unreached(detail string, causes ...error) Observation {
	o := Observation{Code: Unreachable, Detail: detail, Cause: CauseOther}
	if slices.ContainsFunc(causes, tlsconfig.IsCertificateError) {
		o.Cause = CauseCertificate
	}
	return o
}

// Unconfirmed returns a copy of m that says that only a peer has failed to reach it.
func (m Member) Unconfirmed() Member {
	m.Observed = slices.Clone(m.Observed)
	for i, o := range m.Observed {
		if o.Cause == CauseOther {
			m.Observed[i].Cause = CauseUnconfirmed
		}
	}
	return m
}

// Observe adds observations. It records their severity for a release that lacks their code.
func (m *Member) Observe(all ...Observation) {
	for _, o := range all {
		o.Severity = cmp.Or(o.Severity, o.Code.row().severity)
		m.Observed = append(m.Observed, o)
	}
}

// Absent returns a member that is not running, for the given reason.
func Absent(name string, why Code, detail string) Member {
	m := Member{Name: name}
	m.Observe(Observation{Code: why, Detail: detail})
	return m
}

// Unknown returns a member whose machine is connected, but has not reported it in time.
func Unknown(machine string) Member {
	return Absent(machine, Incomplete, machine+" is connected, but did not respond in time")
}

func (m Member) unknown() bool { return m.observes(Incomplete) }

func (m Member) observes(code Code) bool {
	return slices.ContainsFunc(m.Observed, func(o Observation) bool { return o.Code == code })
}

// ObserveWitness records a problem with the location that all witnesses share.
func (f *Facts) ObserveWitness(problem string) {
	observe := func(s *Store) {
		for _, m := range s.Members {
			if m.Witness != nil && m.Witness.ID != "" {
				s.Observed = append(s.Observed,
					Observation{Code: WitnessUnusable, Subject: m.ID, Detail: problem})
			}
		}
	}
	observe(&f.Root)
	for i := range f.Logical {
		observe(&f.Logical[i])
	}
}

// anonymous precedes the number that replaces the name of a logical cluster.
const anonymous = "#"

// hidden replaces a text that only an administrator may see.
const hidden = "details require the root role"

// Redact removes the paths of the member's machine, and the names of its clients.
func (m *Member) Redact() {
	m.Setup = nil
	for i, o := range m.Observed {
		if o.Code.row().effects&private != 0 {
			m.Observed[i].Detail = hidden
		}
	}
	m.HideLocations(hidden, "a location that requires the root role")
}

// HideLocations replaces the texts that can show where the archive and the witness are.
func (m *Member) HideLocations(problem, witnessLocation string) {
	hide := func(text *string) {
		if *text != "" && *text != voting.WitnessNotAddedYet { // that text selects a code
			*text = problem
		}
	}
	if m.Archive != nil {
		hide(&m.Archive.Problem)
	}
	if w := m.Witness; w != nil {
		w.Location = witnessLocation
		hide(&w.Problem)
		hide(&w.Note)
	}
}

// Redact redacts each member, and removes the names and details of logical clusters.
func (f Facts) Redact() {
	for i := range f.Root.Members {
		f.Root.Members[i].Redact()
	}
	hide := func(all []Observation) {
		for i := range all {
			all[i].Detail, all[i].Command = hidden, ""
		}
	}
	hide(f.Root.Observed)
	for n, s := range f.Logical {
		f.Logical[n].Name = anonymous + strconv.Itoa(n+1)
		hide(s.Observed)
		for i := range s.Members {
			m := &s.Members[i]
			if hide(m.Observed); m.ReadError != "" {
				m.ReadError = hidden
			}
			m.Redact()
			m.Figures = Figures{}
		}
	}
}

func (f Facts) stores() []Store {
	all := append([]Store{f.Root}, f.Logical...)
	for i := range all {
		all[i].root = f.Root.Members
	}
	return all
}

// Member returns the member with an ID, or nil.
func (s Store) Member(id string) *Member {
	if i := slices.IndexFunc(s.Members, func(m Member) bool { return m.ID == id }); i >= 0 {
		return &s.Members[i]
	}
	return nil
}

func (s Store) any(test func(Member) bool) bool { return slices.ContainsFunc(s.Members, test) }

func (s Store) count(test func(Member) bool) (n int) {
	for _, m := range s.Members {
		if test(m) {
			n++
		}
	}
	return n
}

func (s Store) hasLeader() bool { return s.any(func(m Member) bool { return m.Leads }) }

func (s Store) mayHaveLeader() bool { return s.hasLeader() || s.any(Member.unknown) }

// Witness returns the status of the witness according to the leader, whose view is exact, or else
// according to any member. It returns nil if no member reports a witness.
func (s Store) Witness() (best *memberspb.Witness) {
	for _, m := range s.Members {
		if m.Witness != nil && (best == nil || m.Leads) {
			best = m.Witness
		}
	}
	return best
}

// Is reports whether the member has this name or ID. During a replacement, two have one name.
func (m Member) Is(name string) bool {
	return name != "" && (m.Name == name || m.ID == strings.ToLower(name))
}

func (m Member) label() string { return cmp.Or(m.Name, m.ID) }

func (m Member) votes() bool { return m.Running && !m.Learner }
