package health

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// Severity is the urgency of a finding.
type Severity string

const (
	// Critical means that requests fail, or that data is at risk.
	Critical Severity = "critical"
	// Error means that redundancy or a safeguard is missing.
	Error Severity = "error"
	// Warning needs attention, but does not make a cluster unhealthy.
	Warning Severity = "warning"
)

func (s Severity) rank() int { return slices.Index([]Severity{Critical, Error, Warning}, s) }

// Scope is the kind of thing that a finding affects.
type Scope string

// The scopes. A machine runs one member of the root, and any number of other members.
const (
	ScopeMember  Scope = "member"
	ScopeMachine Scope = "machine"
	ScopeStore   Scope = "store"
	ScopeBackup  Scope = "backup"
)

// Finding is a problem and its remedy.
type Finding struct {
	Code     Code     `json:"code"`
	Severity Severity `json:"severity"`
	Scope    Scope    `json:"scope"`
	// Cluster is the name of a logical cluster, or "" for the cluster that was queried.
	Cluster string `json:"logical_cluster,omitempty"`
	// Member and MemberID are "" if the finding affects no particular member.
	Member   string `json:"member,omitempty"`
	MemberID string `json:"member_id,omitempty"`
	Message  string `json:"message"`
	Remedy   string `json:"remedy"`
	// Commands apply the remedy or investigate the problem. Command is the same for a POSIX shell.
	Commands []Command `json:"commands,omitempty"`
	Command  string    `json:"command,omitempty"`

	detail string
	peer   string    // the other end of a link
	quoted []Command // those in Message and Remedy
}

// finding describes an observation by m.
func (s Store) finding(m Member, o Observation) Finding {
	r := o.Code.row()
	if !strings.Contains(r.message, "{member}") { // it does not matter which member observed it
		m = Member{}
	} else if o.Subject != "" {
		m = *cmp.Or(s.Member(o.Subject), &Member{ID: o.Subject})
	}
	f := Finding{
		Code: o.Code, Severity: cmp.Or(o.Severity, r.severity), Scope: r.scope, Cluster: s.Name,
		Member: m.label(), MemberID: m.ID, detail: o.Detail, peer: o.peer,
	}
	if r.remedyIfRunning != "" && s.needsNoStart(o.Code, m) {
		r.remedy = r.remedyIfRunning
		if (o.Code == NoLeader || o.Code == QuorumLost) && s.differsInRevocations() {
			r.remedy = revokedPeerRemedy
		}
	}
	r = s.rewordForPartition(r, m)
	// A member without space stores no entries, although its disk and its network work.
	isFull := func(m Member) bool { return m.observes(WritesRejected) && !m.observes(DiskStalled) }
	// Deleting keys is a write too. It needs the rest of the disk, and a working audit log.
	cannotDelete := r.remedy == spaceRemedy && (m.observes(DiskFull) || m.observes(AuditRejecting))
	isSymptom := (o.Code == ReadFailed && isFull(m)) || (o.Code == WritesStalled && s.any(isFull))
	if cannotDelete || isSymptom {
		r.remedy, r.command = "free up or add disk space", ""
	}
	if o.Cause == CauseCertificate { // so it is running
		r.message, r.remedy = r.message+": {detail}", renewRemedy+", or correct the trusted CAs"
	}
	if f.Message = f.expand(r.message); f.has(relayed) {
		s.completeRelayed(&f, m)
	}
	if o.Code == Corrupt && o.Subject == hex(0) { // no majority of the hashes agrees
		f.Message = strings.Replace(r.message, "{member}", "an unidentified member", 1)
	}
	f.setCommands(s.commands(cmp.Or(o.Command, r.command), m))
	if strings.HasSuffix(r.command, "{config}") && s.fill(r.command, m) == nil {
		r.remedy += ` (see "` + r.command + `")`
	}
	for i, part := range strings.Split(r.remedy, `"`) {
		if isQuoted := i%2 == 1; isQuoted {
			c := s.fillOrHelp(part, m)
			f.quoted, f.Remedy = append(f.quoted, c), f.Remedy+c.quote()
		} else {
			f.Remedy += f.expand(part)
		}
	}
	if s.Name != "" && f.has(tenantsOwn) {
		f.Severity = Warning
	}
	return f
}

func (f Finding) expand(text string) string {
	id, _ := strconv.ParseUint(f.MemberID, 16, 64)
	return strings.NewReplacer("{member}", f.Member, "{peer}", f.peer, "{detail}", f.detail,
		"{decimal}", strconv.FormatUint(id, 10)).Replace(text)
}

func (f Finding) has(e effect) bool {
	r, known := rows[f.Code]
	if !known && f.Severity != Warning {
		r = unknown
	}
	return r.effects&e != 0
}

// String returns the message, preceded by the logical cluster if there is one.
func (f Finding) String() string {
	if f.Cluster == "" {
		return f.Message
	}
	return "logical cluster " + f.Cluster + ": " + f.Message
}

// Findings is a list of findings.
type Findings []Finding

// Healthy reports whether there are at most warnings.
func (all Findings) Healthy() bool {
	return !slices.ContainsFunc(all, func(f Finding) bool { return f.Severity != Warning })
}

// Where returns the findings that pass a test. The result is not nil.
func (all Findings) Where(test func(Finding) bool) Findings {
	return slices.DeleteFunc(append(Findings{}, all...), func(f Finding) bool { return !test(f) })
}

func (all Findings) with(e effect) Findings {
	return all.Where(func(f Finding) bool { return f.has(e) })
}

func (all Findings) about(m Member) Findings {
	return all.Where(func(f Finding) bool { return f.MemberID == m.ID && f.Member == m.label() })
}

// sort puts the most severe findings first, and otherwise follows the order of the table.
func (all Findings) sort() {
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(a.Severity.rank()-b.Severity.rank(),
			a.Code.row().position-b.Code.row().position)
	})
}
