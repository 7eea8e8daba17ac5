package health

import (
	"slices"
	"strconv"
)

// The codes that only "kvorum check production" reports.
const (
	AuthDisabled      Code = "auth_disabled"
	AuthLenient       Code = "auth_not_strict"
	ClientPortOpen    Code = "client_port_open"
	PeerPortOpen      Code = "peer_port_open"
	SharedCA          Code = "peer_ca_shared"
	SecurityIgnored   Code = "security_setting_ignored"
	StillAccepted     Code = "withdrawn_credential_accepted"
	TenantOpen        Code = "logical_cluster_open"
	OpenAllowed       Code = "open_clusters_allowed"
	NoRedundancy      Code = "too_few_members"
	BackupMissing     Code = "backup_missing"
	BackupUnencrypted Code = "backup_unencrypted"
	NoCompaction      Code = "compaction_disabled"
	NoMemoryBudget    Code = "memory_budget_missing"
	NoAutopilot       Code = "autopilot_disabled"
	Unchecked         Code = "member_unchecked"
)

// checklist continues table. Its conditions are choices rather than failures, so no component
// observes them, and they affect neither the status nor the alerts.
var checklist = []row{
	{
		code: AuthDisabled, severity: Error, scope: ScopeStore,
		message: "authentication is disabled, so every client has full access",
		remedy:  "create users and roles, and run \"kvorum auth enable\"",
	},
	{
		code: AuthLenient, severity: Error, scope: ScopeMember,
		message: "{member} serves some requests without credentials, as the replaced etcd did",
		remedy:  "set --strict-auth once all clients authenticate",
	},
	{
		code: ClientPortOpen, severity: Error, scope: ScopeMember,
		message: "{member} serves clients {detail}",
		remedy:  "use only https client URLs, with --cert-file, --key-file and --trusted-ca-file",
	},
	{
		code: PeerPortOpen, severity: Error, scope: ScopeMember,
		message: "{member} requires no certificate at {detail}, so anyone can act as a peer",
		remedy: "use only https peer URLs, with --peer-cert-file, " +
			"--peer-key-file and --peer-trusted-ca-file",
	},
	{
		code: SharedCA, severity: Error, scope: ScopeMember,
		message: "the peer port of {member} trusts {detail}, so a client certificate for a " +
			"member's host can act as a peer",
		remedy: "set --peer-trusted-ca-file to a CA that signs only members, " +
			"or set --peer-cert-allowed-cn",
	},
	{
		code: SecurityIgnored, severity: Error, scope: ScopeMember,
		message: "{member} does not apply a security setting: {detail}",
		remedy:  "correct or remove the setting, and restart the member",
	},
	{
		code: StillAccepted, severity: Error, scope: ScopeMember,
		message: "{member} has not applied a change from its init directory: {detail}",
		remedy: "run the member's current install.sh; for an archive key, or if the member " +
			"ignores revoked.crl, add --force, and restart the member",
	},
	{
		code: TenantOpen, severity: Error, scope: ScopeStore,
		message: "every client has full access to logical cluster {detail}",
		remedy:  "enable authentication in it, or give it a client name",
	},
	{
		code: OpenAllowed, severity: Error, scope: ScopeMember,
		message: "{member} allows logical clusters without access control",
		remedy: "remove --forbid-open-clusters=false, " +
			"and let Prometheus scrape --listen-metrics-urls",
	},
	{
		code: NoRedundancy, severity: Error, scope: ScopeStore,
		message: "the number of voting members is {detail}, so no member may fail",
		remedy:  "run three members, or two and a witness",
	},
	{
		code: BackupMissing, severity: Error, scope: ScopeBackup,
		message: "{member} has no continuous backup",
		remedy:  "set --archive",
	},
	{
		code: BackupUnencrypted, severity: Warning, scope: ScopeBackup,
		message: "{member} does not encrypt the backup",
		remedy:  "set --archive-key, unless the storage is private and encrypted",
	},
	{
		code: NoCompaction, severity: Error, scope: ScopeMember,
		message: "{member} has no retention, so the history can grow up to the quota",
		remedy:  "set --auto-compaction-retention, for example to 1h",
	},
	{
		code: NoMemoryBudget, severity: Error, scope: ScopeMember,
		message: "{member} has no memory budget, so an overload can get it OOM-killed",
		remedy:  "set --memory-budget, or a memory limit for the container or the service",
	},
	{
		code: NoAutopilot, severity: Error, scope: ScopeMember,
		message: "{member} runs without autopilot",
		remedy:  "set --autopilot",
	},
	{
		code: Unchecked, severity: Error, scope: ScopeMember,
		message: "the configuration of {member} could not be checked",
		remedy:  "start the member, or replace etcd with Kvorum on it",
		causes:  absences,
	},
}

// Review is a member's check of its own configuration. It is exchanged as JSON.
type Review struct {
	Observed []Observation `json:",omitempty"`
	// Settings is like Member.Safeguards, for flags that only the checklist compares among voters.
	Settings map[string]string `json:",omitempty"`
	Accepted Accepted          `json:",omitzero"`
}

// CheckProduction returns the findings of Assess and of the checklist. reviews is indexed by member
// ID, and observed has the conditions that belong to no member.
func CheckProduction(f Facts, reviews map[string]*Review, observed []Observation) Findings {
	all := Assess(f).Findings
	add := func(s Store, m Member, observed []Observation) {
		for _, o := range observed {
			all = append(all, s.finding(m, o))
		}
	}
	var voters Store
	for _, m := range f.Root.Members {
		review := reviews[m.ID]
		if review == nil {
			review = &Review{Observed: one(Unchecked, "")}
		}
		add(f.Root, m, review.Observed)
		if m.ConfigMissing {
			add(f.Root, m, []Observation{{
				Code: RestartFails, Severity: Warning, Detail: "its configuration file no " +
					"longer exists, which is harmless only if the start script generates it",
			}})
		}
		if m.Safeguards = review.Settings; !m.Learner {
			voters.Members = append(voters.Members, m)
		}
	}
	add(f.Root, Member{}, slices.Concat(observed, voters.checkSafeguards()))
	for _, s := range f.stores() {
		n, w := len(s.intendedVoters()), s.Witness()
		redundant := n >= 3 || n == 2 && w != nil && w.ID != ""
		known := n > 0 && !s.Deleted && !s.Creating
		add(s, Member{}, when(known && !redundant, NoRedundancy, strconv.Itoa(n)))
	}
	for i := range all {
		if all[i].has(unfinished) && all[i].Severity == Warning {
			all[i].Severity = Error
		}
	}
	all.sort()
	return all
}
