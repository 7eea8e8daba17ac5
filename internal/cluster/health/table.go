package health

import "slices"

// MemoryExceededStatus is the error in the status of a member that has MemoryExceeded.
const MemoryExceededStatus = "memory budget exceeded: writes that add data are rejected"

// MemoryRemedy is the advice for a shortage of memory. It does not advise deleting keys: most keys
// take no memory once it is short, because their index moves to disk.
const MemoryRemedy = "raise --memory-budget, or find the cause in the metric " +
	"kvorum_memory_component_bytes"

// Code identifies a kind of finding. Scripts and alerts match codes, so they never change.
type Code string

// The codes. The table describes them.
const (
	SeparateClusters Code = "separate_clusters"
	HistoryConflict  Code = "history_conflict"
	ForeignPeer      Code = "peer_in_other_cluster"
	QuorumLost       Code = "quorum_lost"
	DataLost         Code = "data_directory_lost"
	DataHidden       Code = "data_directory_replaced"
	Corrupt          Code = "data_inconsistent"
	NoSpace          Code = "quota_exceeded"
	UnknownAlarm     Code = "unknown_alarm"
	MemoryExceeded   Code = "memory_exceeded"
	AuditRejecting   Code = "audit_log_rejecting"
	LeasesExhausted  Code = "leases_exhausted"
	StreamsExhausted Code = "streams_exhausted"
	SingleCopy       Code = "single_copy"
	CannotLead       Code = "member_cannot_lead"
	DataUnreadable   Code = "data_directory_unreadable"
	Waiting          Code = "member_waiting"
	Unreachable      Code = "member_unreachable"
	NotStarted       Code = "member_not_started"
	BadEndpoint      Code = "client_url_unreachable"
	NoLeader         Code = "no_leader"
	ReadFailed       Code = "read_failed"
	CopyMissing      Code = "copy_missing"
	CopyFailing      Code = "copy_failing"
	CatchingUp       Code = "copy_catching_up"
	Disconnected     Code = "peer_disconnected"
	ForcedNewCluster Code = "force_new_cluster"
	WitnessEngaged   Code = "witness_engaged"
	WitnessUnusable  Code = "witness_unusable"
	WitnessPending   Code = "witness_pending"
	BackupStopped    Code = "backup_stopped"
	BackupFailing    Code = "backup_failing"
	AuditFailing     Code = "audit_log_failing"
	RepairBlocked    Code = "repair_blocked"
	Outgrown         Code = "resources_short"
	OtherError       Code = "member_error"
	Incomplete       Code = "status_incomplete"
	BackupDisabled   Code = "backup_disabled"
	BackupEmpty      Code = "backup_empty"
	BackupUntested   Code = "backup_untested"
	Rehearsal        Code = "rehearsal"
	EndpointDown     Code = "endpoint_unreachable"
	Changing         Code = "cluster_changing"
	PrefixQuota      Code = "prefix_quota_full"
	QuotaLow         Code = "quota_nearly_full"
	ClientThrottled  Code = "client_throttled"
	DiskLow          Code = "disk_space_low"
	DiskSlow         Code = "disk_slow"
	NetworkSlow      Code = "network_slow"
	Elections        Code = "frequent_elections"
	MemoryLow        Code = "memory_low"
	DescriptorsLow   Code = "file_descriptors_low"
	TLSInvalid       Code = "tls_files_invalid"
	TLSIncomplete    Code = "tls_files_incomplete"
	CRLDeferred      Code = "revocation_deferred"
	StrayFiles       Code = "machine_files"
	AuditMissing     Code = "audit_log_missing"
	AuditGap         Code = "audit_log_gap"
	WitnessSetting   Code = "witness_setting"
	SettingsDiffer   Code = "settings_differ"
	PeersIgnored     Code = "configured_peers_ignored"
	NoFsync          Code = "fsync_disabled"
	MixedVersions    Code = "mixed_versions"
	Migrating        Code = "migration_in_progress"
)

// The codes for corruption on disk.
const (
	DatabaseUnreadable Code = "database_unreadable"
	DatabaseCorrupt    Code = "database_corrupt"
	LogCorrupt         Code = "raft_log_corrupt"
)

// Displaced is the code for a logical cluster that was stopped in favor of another one.
const Displaced Code = "cluster_displaced"

// DeletedCopyMissing is the code for a copy of a deleted logical cluster that is not being rebuilt.
const DeletedCopyMissing Code = "deleted_copy_missing"

// The codes for certificates, stalls, restarts and redundancy.
const (
	CertificateExpired  Code = "certificate_expired"
	CertificateExpiring Code = "certificate_expiring"
	DiskStalled         Code = "disk_stalled"
	ApplyStalled        Code = "apply_stalled"
	DiskFull            Code = "disk_full"
	WritesRejected      Code = "disk_rejects_writes"
	WritesSlowed        Code = "disk_slows_writes"
	BackupGap           Code = "backup_gap"
	BackupGapClosed     Code = "backup_gap_closed"
	BackupUnknown       Code = "backup_unknown"
	WritesStalled       Code = "writes_stalled"
	Unconfirmed         Code = "entries_unconfirmed"
	RestartFails        Code = "restart_would_fail"
	EvenVoters          Code = "even_voter_count"
	ZoneCritical        Code = "quorum_depends_on_zone"
	OldCopies           Code = "old_copies_kept"
)

// The codes for the network.
const (
	OneWayLink       Code = "link_one_way"
	LargePacketsLost Code = "link_loses_large_packets"
	PeerPortClosed   Code = "peer_port_closed"
	ClockSkew        Code = "clock_skew"
)

// The codes for --kubernetes-shares.
const (
	ResourceRejected Code = "kubernetes_resource_rejected"
	ResourceGrowing  Code = "kubernetes_resource_growing"
)

// The texts that several rows share.
const (
	repairRemedy = "repair the member unless autopilot is on, and check the disk; without " +
		"another intact copy, restore a backup or recover with --salvage"
	renewRemedy = `install a new certificate (see --renew in "kvorum init --help", or ` +
		`--rotate-ca for a CA)`
	// One member's view does not show whether the other is running.
	witnessRemedy = "if a member is down, start or replace it; otherwise, check its disk and " +
		"the network"
	spaceRemedy    = "free up or add disk space, " + OrCompact
	orReplace      = "; if its data is lost, replace it"
	repairCommand  = "kvorum member repair {member}"
	rescueCommand  = "kvorum snapshot save --all {rescue}"
	recoverCommand = "kvorum recover --all --dry-run {config}"
	networkCommand = "kvorum check network {peers} {config}"
	diskCommand    = "kvorum check disk {log}"
)

// absences are the reasons why a store lacks a member.
var absences = orLinkFault(Unreachable, Waiting, DiskStalled, CopyMissing)

// orLinkFault adds the faults that keep running members apart to a list of causes.
func orLinkFault(causes ...Code) []Code { return append(causes, LargePacketsLost, OneWayLink) }

// effect is a set of consequences of a finding. Code that treats several codes alike tests for an
// effect instead of listing the codes.
type effect uint

const (
	// unsound: the member cannot be relied on for a quorum.
	unsound effect = 1 << iota
	// noRestart: the member would not come back intact.
	noRestart
	// blocksAll: no machine of the store may stop, because the quorum cannot be determined.
	blocksAll
	// noWitness: the witness cannot be relied on for a quorum.
	noWitness
	// rejects: writes fail even with a quorum.
	rejects
	// tenantsOwn: the users of a logical cluster cause and resolve it. For the root, it is a
	// warning.
	tenantsOwn
	// transient: it is normal for a moment after a start or a change of the members.
	transient
	// private: the detail may have paths or the names of clients, so it requires the root role.
	private
	// forTenants: the detail reveals nothing about the machine, so a tenant may see it.
	forTenants
	// brief: unless another finding shows a cause, it stems from a leadership transfer, or from a
	// member that has just returned.
	brief
	// explainsQuorum: it is listed as a cause if too few votes would remain after a stop.
	explainsQuorum
	// intact: it is about a limit or a flag, so replacing the member would not help.
	intact
	// unfinished: even as a warning, it fails "kvorum check production".
	unfinished
	// measured: all members report the same condition, each with the figures of another moment.
	measured
	// relayed: the detail is a member's error, whose commands lack flags; see completeRelayed.
	relayed
	// renewable: renewing the certificates resolves it; see AddRenewal.
	renewable
)

// row defines a code. Its texts may contain {member}, {detail}, and {decimal} for the member's ID.
// Those of a link also have {peer}.
type row struct {
	code            Code
	severity        Severity
	scope           Scope
	effects         effect
	message, remedy string
	// remedyIfRunning replaces a remedy that starts members if those are known to be running.
	remedyIfRunning string
	// command, if set, applies the remedy or investigates; see Store.commands for its syntax.
	// A command that needs the operator's decision goes into remedy instead, in double quotes.
	command string
	// causes lists the codes of which this one can be a consequence; see Findings.Group.
	causes []Code
	// texts has the finding's wording in outputs that predate codes. A new code needs none.
	texts    texts
	position int // in table
}

type texts map[Output]string

// table lists causes before their symptoms, which is the order in which findings are shown.
var table = []row{
	{
		code: ForeignPeer, severity: Error, scope: ScopeMember,
		message: "{member} runs as a member of another cluster",
		remedy: "if only some members were restored, restore the same backup with the same token " +
			"on the others; otherwise, check the data directory and the peer URLs of {member}",
	},
	{
		code: SeparateClusters, severity: Critical, scope: ScopeStore,
		effects: blocksAll | transient,
		message: "the endpoints belong to different clusters: {detail}",
		remedy: "correct --endpoints; if they should be one cluster, keep one of them, and join " +
			"the other machines to it without their data (see \"kvorum set-aside --help\")",
	},
	{
		code: HistoryConflict, severity: Critical, scope: ScopeStore, effects: blocksAll,
		message: "{member} has a history conflict with member {detail}, so either may lack " +
			"acknowledged writes",
		remedy:  "compare the two sides, and choose one",
		command: "kvorum conflict",
		texts: texts{
			RowErrors:      "history conflict with member {detail}: run \"kvorum conflict\"",
			MemberProblems: "the member on {detail} has a conflicting history",
		},
	},
	{
		code: QuorumLost, severity: Critical, scope: ScopeStore, effects: brief | explainsQuorum,
		message: "no quorum: {detail}",
		remedy: "start the missing members, and check the network; if their data is lost, plan a " +
			"recovery on a surviving member",
		remedyIfRunning: "the members are running, so check their logs and the network; if a " +
			"majority has lost its data, plan a recovery on a surviving member",
		command: recoverCommand,
		causes:  absences,
	},
	{
		code: WritesStalled, severity: Critical, scope: ScopeStore, effects: rejects | blocksAll,
		message: "writes hang: {detail}",
		remedy:  "check the disks of the voters, and the network between them",
		causes:  orLinkFault(DiskStalled, DiskFull),
	},
	{
		code: DataLost, severity: Critical, scope: ScopeMember,
		effects: unsound | noRestart | private,
		message: "{member} cannot restart from its data directory: {detail}",
		remedy: "save a snapshot before you stop the member; then put its files back, or " +
			"replace it",
		command: rescueCommand,
		causes:  []Code{DataHidden},
		texts:   texts{StatusWarning: "the member cannot restart: {detail}"},
	},
	{
		code: DataHidden, severity: Critical, scope: ScopeMember,
		effects: unsound | noRestart | private,
		message: "{member} can no longer write to its data directory: {detail}",
		remedy:  "mount the volume that has the member's files, and restart the member",
		texts:   texts{StatusErrors: "{detail}"},
	},
	{
		code: DatabaseUnreadable, severity: Critical, scope: ScopeMember,
		effects: unsound | noRestart | private,
		message: "{member} fails requests, but still votes: {detail}",
		remedy:  repairRemedy,
		command: repairCommand,
		texts:   texts{StatusErrors: "the database is corrupt or unreadable"},
	},
	{
		code: DatabaseCorrupt, severity: Critical, scope: ScopeMember,
		effects: unsound | noRestart | private,
		message: "{member} cannot read a part of its data: {detail}",
		remedy:  repairRemedy,
		command: repairCommand,
	},
	{
		code: LogCorrupt, severity: Critical, scope: ScopeMember,
		effects: unsound | noRestart | private,
		message: "{member} cannot restart: {detail}",
		remedy: "save a snapshot, check the disk, and replace the member, for which autopilot " +
			"needs only a restart; restore a single member from the snapshot",
		command: rescueCommand,
	},
	{
		code: Corrupt, severity: Critical, scope: ScopeMember, effects: unsound | rejects,
		message: "{member} has data that is inconsistent with the other members (alarm CORRUPT)",
		remedy:  "compare the hashes, replace the member that differs, and disarm the alarm",
		command: "kvorum hashkv",
		texts: texts{
			StatusErrors:    "memberID:{decimal} alarm:CORRUPT",
			MemberProblems:  "alarm CORRUPT",
			HealthReason:    "ALARM CORRUPT",
			CorruptionCheck: "alarm activated: CORRUPT",
		},
	},
	{
		code: NoSpace, severity: Critical, scope: ScopeStore, effects: rejects | tenantsOwn,
		message: "{member} has exceeded its storage quota, so writes are rejected (alarm NOSPACE)",
		remedy: "raise the quota, " + OrCompact + ", then disarm the alarm; " +
			"\"kvorum du\" shows the largest prefixes",
		command: "kvorum alarm disarm",
		texts: texts{
			StatusErrors:   "memberID:{decimal} alarm:NOSPACE",
			MemberProblems: "alarm NOSPACE",
			HealthReason:   "ALARM NOSPACE",
		},
	},
	{
		code: UnknownAlarm, severity: Error, scope: ScopeStore, effects: tenantsOwn,
		message: "a client has raised the unknown alarm {detail} for {member}",
		remedy:  "disarm the alarm",
		command: "kvorum alarm disarm",
		texts: texts{
			StatusErrors:   "memberID:{decimal} alarm:{detail}",
			MemberProblems: "alarm {detail}",
			HealthReason:   "ALARM UNKNOWN",
		},
	},
	{
		code: MemoryExceeded, severity: Critical, scope: ScopeMachine, effects: rejects | intact,
		message: "{member} rejects writes, because its memory budget is exceeded",
		remedy:  MemoryRemedy,
		texts:   texts{StatusErrors: MemoryExceededStatus, Rejecting: MemoryExceededStatus},
	},
	{
		code: AuditRejecting, severity: Critical, scope: ScopeMember, effects: rejects,
		message: "{member} rejects writes, because it cannot write its audit log",
		remedy:  "free space on the disk of --audit-log",
		texts: texts{
			StatusErrors:   "{detail}",
			Rejecting:      "{detail}",
			MemberProblems: "{detail}",
		},
	},
	{
		code: LeasesExhausted, severity: Critical, scope: ScopeStore, effects: tenantsOwn | intact,
		message: "{member} rejects new leases and locks, because --max-leases is reached",
		remedy:  "revoke unused leases, or raise --max-leases",
		texts:   texts{StatusErrors: "--max-leases is reached: new leases are rejected"},
	},
	{
		code: StreamsExhausted, severity: Critical, scope: ScopeMember,
		effects: tenantsOwn | intact,
		message: "{member} rejects new streams, because all stream slots are in use",
		remedy:  "close unused watch and keep-alive streams, or raise --memory-budget",
		command: "kvorum top",
		texts:   texts{StatusErrors: "all stream slots are in use: new streams are rejected"},
	},
	{
		code: SingleCopy, severity: Critical, scope: ScopeStore, effects: noWitness | brief,
		message:         "recent writes are on one disk only",
		remedy:          "start or replace the member that is down or behind",
		remedyIfRunning: "let the other member catch up, or check its disk and the network",
		command:         "kvorum witness status",
		causes:          absences,
		texts: texts{
			WitnessProblems: "recent writes are on one disk only: " + witnessRemedy,
		},
	},
	{
		code: CannotLead, severity: Critical, scope: ScopeMember, effects: unsound | noWitness,
		message: "{member} may have missed acknowledged writes and cannot lead",
		remedy:  `start member {detail} or, if its data is lost, run "` + recoverCommand + `"`,
		command: "kvorum witness status",
		texts: texts{
			WitnessProblems: "member {member} may have missed acknowledged writes and cannot " +
				"lead: start member {detail} or, if its data is lost, run \"kvorum recover\"",
		},
	},
	{
		code: DiskStalled, severity: Error, scope: ScopeMachine, effects: unsound | noRestart,
		message: "the disk of {member} hangs: a write has been pending for {detail}",
		remedy:  "check the volume and the kernel log; if the disk has failed, replace the member",
	},
	{
		code: ApplyStalled, severity: Error, scope: ScopeMember, effects: unsound,
		message: "the database of {member} hangs: {detail}",
		remedy: "check the volume of the data directory and the kernel log; restart the member " +
			"or, if the disk has failed, replace it",
	},
	{
		code: CertificateExpired, severity: Error, scope: ScopeMachine,
		effects: unsound | private | renewable,
		message: "{member} uses an expired certificate, so new connections fail: {detail}",
		remedy:  renewRemedy + "; do not restart a member before",
	},
	{
		code: RestartFails, severity: Error, scope: ScopeMachine, effects: noRestart | private,
		message: "{member} failed its startup checks: {detail}",
		remedy:  "correct the problem before you stop the member; check as the service's user",
		command: "kvorum check config {file}",
	},
	{
		code: DataUnreadable, severity: Error, scope: ScopeMember, effects: noRestart | private,
		message: "{member} cannot check its data directory: {detail}",
		remedy:  "check the disk, the permissions and the limit of open files",
	},
	{
		code: Waiting, severity: Error, scope: ScopeMember, effects: unsound | relayed,
		message: "{member} is waiting to start: {detail}",
		remedy:  "follow the advice in the message; the member's log has details",
		causes:  orLinkFault(),
		texts:   texts{RowErrors: "waiting to start"},
	},
	{
		code: Unreachable, severity: Error, scope: ScopeMachine, effects: unsound,
		message: "{member} is unreachable",
		remedy: "start the member, restart it if it hangs, or check its network" +
			orReplace,
		remedyIfRunning: "the member is running, so repair the network between it and its peers",
		causes:          orLinkFault(),
		texts:           texts{RowErrors: "{detail}"},
	},
	{
		code: NotStarted, severity: Error, scope: ScopeMember, effects: unsound,
		message: "{member} was added, but has not started yet",
		remedy: "start the member (with --join, unless it is an initial member), or remove it; " +
			"if it is running, check that its peers can reach its peer URL",
		texts: texts{RowErrors: "not started yet, or still starting"},
	},
	{
		code: BadEndpoint, severity: Error, scope: ScopeMember,
		message: "{member} is running, but not reachable at its client URL: {detail}",
		remedy: "correct --advertise-client-urls, the firewall or the TLS settings, or add the " +
			"member's address to --endpoints",
		causes: []Code{CertificateExpired, LargePacketsLost},
		texts:  texts{RowErrors: "{detail}"},
	},
	{
		code: NoLeader, severity: Error, scope: ScopeMember, effects: unsound | brief,
		message:         "{member} is running, but has no leader",
		remedy:          "start a majority of the members, and check the network between them",
		remedyIfRunning: "the members are running, so check the network between them",
		causes:          orLinkFault(QuorumLost, DiskStalled),
		texts: texts{
			StatusErrors:    "etcdserver: no leader",
			HealthReason:    "RAFT NO LEADER",
			ClusterProblems: "the member has no leader, or has not caught up",
		},
	},
	{
		code: ReadFailed, severity: Error, scope: ScopeMember, effects: unsound,
		message: "{member} failed a linearizable read: {detail}",
		remedy:  "check the member's disk and its connection to the leader",
		command: diskCommand,
		causes:  orLinkFault(DiskStalled, DiskFull, ApplyStalled, QuorumLost, WritesStalled),
		texts: texts{
			RowErrors: "a linearizable read failed ({detail}): check the member's disk and " +
				"its connection to the leader",
		},
	},
	{
		code: CopyMissing, severity: Error, scope: ScopeStore, effects: unsound | relayed,
		message: "the copy on {member} is missing: {detail}",
		remedy: "start the machine and let it catch up, or run \"kvorum cluster " +
			"drain {member}\"",
		remedyIfRunning: "the machine is running, so repair the network between it and its peers",
		causes:          orLinkFault(Unreachable, Waiting),
		texts:           texts{ClusterProblems: "{detail}"},
	},
	{
		code: CopyFailing, severity: Error, scope: ScopeStore, effects: relayed | explainsQuorum,
		message: "{member} fails to run its part of the cluster: {detail}",
		remedy:  "resolve the cause, or use another machine (see \"kvorum cluster move --help\")",
		texts:   texts{ClusterProblems: "{detail}"},
	},
	{
		code: CatchingUp, severity: Error, scope: ScopeMember, effects: unsound | transient,
		message: "{member} does not have a full copy yet: {detail}",
		remedy: "wait, because a restart repeats the transfer; if --snapshot-send-rate makes it " +
			"too slow, restart the leader without that flag",
		causes: orLinkFault(DiskStalled),
		texts:  texts{RowErrors: "{detail}"},
	},
	{
		code: Disconnected, severity: Error, scope: ScopeMember, effects: transient,
		message: "{member} cannot reach {detail}, although both are running",
		remedy:  "check the firewall, the peer URLs and the peer certificates",
		command: networkCommand,
		causes:  orLinkFault(CertificateExpired),
		texts: texts{
			RowErrors: "not connected to member {detail}, although both are running: run " +
				"\"kvorum check network\" on this member",
		},
	},
	{
		code: ForcedNewCluster, severity: Error, scope: ScopeMember, effects: intact,
		message: "{member} still runs with --force-new-cluster, which takes effect only once",
		remedy:  "restart the member without the flag",
		texts: texts{
			StatusErrors: "running with --force-new-cluster: restart the member without it",
		},
	},
	{
		code: WitnessEngaged, severity: Error, scope: ScopeStore, effects: noWitness | brief,
		message:         "the leader depends on the witness",
		remedy:          "start or replace the members that are down or behind",
		remedyIfRunning: "let the other members catch up, or check their disks and the network",
		command:         "kvorum witness status",
		causes:          absences,
		texts: texts{
			WitnessProblems: "the leader depends on the witness: " + witnessRemedy,
		},
	},
	{
		code: WitnessUnusable, severity: Error, scope: ScopeMember, effects: noWitness | private,
		message: "{member} cannot use the witness: {detail}",
		remedy:  "restore access to the witness, or replace it",
		command: "kvorum witness status",
		texts:   texts{WitnessProblems: "member {member}: {detail}"},
	},
	{
		code: WitnessPending, severity: Error, scope: ScopeStore, effects: noWitness | transient,
		message: "{detail}",
		remedy:  "wait until the witness is healthy on every member",
		command: "kvorum witness status",
		texts:   texts{WitnessProblems: "{detail}"},
	},
	{
		code: BackupStopped, severity: Error, scope: ScopeBackup,
		message: "the backup has stopped, because the leader, {member}, runs without --archive",
		remedy:  "restart the member with the cluster's --archive",
		texts: texts{
			ArchiveProblem: "no member is writing to the archive because the leader, {member}, " +
				"runs without --archive: restart it with the same --archive as the other members",
			ClusterProblems: "the backup has stopped, because the leader runs without --archive: " +
				"restart it with the --archive of the other machines",
		},
	},
	{
		code: BackupFailing, severity: Error, scope: ScopeBackup, effects: relayed,
		message: "{member} reports a problem with the backup archive: {detail}",
		remedy: "save a snapshot; then follow the advice in the message, or else repair the " +
			"backup location",
		command: rescueCommand,
		texts: texts{
			ArchiveProblem: "member {member}: {detail}",
			MemberProblems: "archive: {detail}",
		},
	},
	{
		code: BackupGap, severity: Error, scope: ScopeBackup,
		message: "the backup has a gap after {detail}, because {member} truncated its Raft log",
		remedy: "save a snapshot, and repair the backup location; a new base snapshot then ends " +
			"the gap",
		command: rescueCommand,
	},
	{
		code: BackupUnknown, severity: Error, scope: ScopeBackup, effects: transient,
		message: "the state of the backup is unknown, because the leader has not read the " +
			"archive since its start",
		remedy: "check that the backup location responds",
	},
	{
		code: WritesRejected, severity: Error, scope: ScopeMember,
		message: "{member} rejects writes, because its disk is nearly full: {detail}",
		remedy:  spaceRemedy,
	},
	{
		code: AuditFailing, severity: Error, scope: ScopeMember,
		message: "{member} cannot write its audit log, and events may be lost",
		remedy:  "free space on the disk of --audit-log",
		texts: texts{
			StatusWarning: "the audit log cannot be written, and events may be lost: check the " +
				"disk of --audit-log",
		},
	},
	{
		code: RepairBlocked, severity: Error, scope: ScopeStore, effects: relayed,
		message: "autopilot is not replacing member {detail}",
		remedy:  "resolve the cause, or replace the member manually",
		causes:  []Code{QuorumLost},
		texts:   texts{StatusWarning: "autopilot is not replacing member {detail}"},
	},
	{
		code: Outgrown, severity: Error, scope: ScopeMachine,
		message: "{detail}, which is too little for the database",
		remedy:  "free up or add disk space or memory",
		texts: texts{
			StatusWarning: "{detail}, which is too little for the database: " +
				"free up or add resources",
		},
	},
	{
		code: OtherError, severity: Error, scope: ScopeMember, effects: unsound | noRestart,
		message: "{member}, which runs etcd, reports an error: {detail}",
		remedy:  "resolve the cause; the member's log has details",
		texts:   texts{ClusterProblems: "{detail}"},
	},
	{
		code: Incomplete, severity: Error, scope: ScopeStore, effects: blocksAll | transient,
		message: "the state of the logical clusters is unknown: {detail}",
		remedy:  "retry, and check the member's log",
	},
	{
		code: LargePacketsLost, severity: Warning, scope: ScopeMachine, effects: explainsQuorum,
		message: "large packets from {member} to {peer} are lost, while small ones arrive",
		remedy: "lower the MTU of both machines to that of the network between them, or allow " +
			"the ICMP messages of path MTU discovery",
		command: networkCommand,
	},
	{
		code: OneWayLink, severity: Warning, scope: ScopeMachine, effects: explainsQuorum,
		message: "{peer} reaches {member}, but {member} cannot reach {peer}: {detail}",
		remedy: "open the peer port of {peer} in the firewalls, " +
			"and check its peer URL and --listen-peer-urls",
		command: networkCommand,
	},
	{
		code: PeerPortClosed, severity: Warning, scope: ScopeMachine,
		message: "{member} is still connected to {peer}, but new connections fail: {detail}",
		remedy:  "open the peer port of {peer} in the firewalls before you restart either member",
		command: networkCommand,
	},
	{
		code: ClockSkew, severity: Warning, scope: ScopeMachine,
		message: "the clock of {member} is {detail}",
		remedy: "repair the time synchronization (NTP), on which JWTs, certificates and the " +
			"times in backups depend",
	},
	{
		code: Unconfirmed, severity: Warning, scope: ScopeMember, effects: forTenants,
		message: "the stale reads and snapshots of {member} may lack its last writes before a " +
			"restart, which no leader has confirmed: {detail}",
		remedy: "start a majority of the members; a recovery from this member keeps those writes",
	},
	{
		code: PeersIgnored, severity: Warning, scope: ScopeMember,
		message: "{member} is configured to run with other members, but {detail}, so they may " +
			"be separate clusters that grant the same locks",
		remedy: "a member with data keeps its own cluster: keep one, and join the other members " +
			"to it without their data, or remove them from the configuration",
	},
	{
		code: NoFsync, severity: Warning, scope: ScopeMember, effects: unfinished,
		message: "{member} does not sync writes to disk, so a crash of its machine can lose " +
			"acknowledged ones",
		remedy: "unless this is a test, restart the member without --unsafe-no-fsync",
	},
	{
		code: CertificateExpiring, severity: Warning, scope: ScopeMachine,
		effects: private | renewable,
		message: "a certificate in use on {member} is due for renewal: {detail}",
		remedy:  renewRemedy + "; a client must then reconnect",
	},
	{
		code: ZoneCritical, severity: Warning, scope: ScopeStore,
		message: "the loss of one zone would cost the quorum: {detail}",
		remedy:  "spread the voters over at least three zones",
	},
	{
		code: EvenVoters, severity: Warning, scope: ScopeStore,
		message: "an even number of voters adds no fault tolerance: {detail}",
		remedy:  "add a voter or, with two or four, a witness",
	},
	{
		code: BackupDisabled, severity: Warning, scope: ScopeBackup, effects: unfinished,
		message: "{member} had --archive before its last restart, and now runs without it",
		remedy:  "restart the member with --archive or, if this is intended, once more without it",
	},
	{
		code: BackupEmpty, severity: Warning, scope: ScopeBackup,
		message: "the archive has no base snapshot of the cluster's current data yet",
		remedy:  "wait for the snapshot; if it fails, repair the backup location",
	},
	{
		code: BackupGapClosed, severity: Warning, scope: ScopeBackup,
		message: "the backup has resumed, but the states between {detail} and the next base " +
			"snapshot cannot be restored",
		remedy: "find the cause in the leader's log; this finding ends an hour after the gap",
	},
	{
		code: BackupUntested, severity: Warning, scope: ScopeBackup,
		message: "no restore test has succeeded for {detail}",
		remedy:  "resolve the cause in the leader's log, such as a lack of disk space or memory",
	},
	{
		code: Rehearsal, severity: Warning, scope: ScopeBackup, effects: unfinished,
		message: "the cluster was restored as a rehearsal, so it has no backup and no witness",
		remedy:  "to use the data in production, restore it again without --rehearsal",
	},
	{
		code: EndpointDown, severity: Warning, scope: ScopeMachine,
		message: "no member responds at {detail}",
		remedy:  "correct --endpoints or, after a recovery, rejoin that machine with --join",
	},
	{
		code: Changing, severity: Warning, scope: ScopeStore,
		message: "the cluster is being {detail}",
		remedy:  "wait",
	},
	{
		code: ResourceRejected, severity: Warning, scope: ScopeStore,
		effects: private | measured | forTenants,
		message: "the writes of a Kubernetes resource are rejected: {detail}",
		remedy:  "stop the controller that writes it and delete its objects, or raise the quota",
	},
	{
		code: ResourceGrowing, severity: Warning, scope: ScopeStore,
		effects: private | measured | forTenants,
		message: "a Kubernetes resource is filling the database: {detail}",
		remedy:  "check the controller that writes it and delete its objects, or raise the quota",
	},
	{
		code: PrefixQuota, severity: Warning, scope: ScopeStore, effects: forTenants,
		message: "writes are rejected by {detail}",
		remedy:  "delete keys, or raise the limit",
		command: "kvorum quota list",
	},
	{
		code: QuotaLow, severity: Warning, scope: ScopeStore, effects: forTenants,
		message: "{member} has used {detail}",
		remedy:  "raise the quota, " + OrCompact,
	},
	{
		code: ClientThrottled, severity: Warning, scope: ScopeMember,
		message: "{member} delays the requests of {detail}",
		remedy:  "reduce that client's load, or raise the limit or the member's resources",
		command: "kvorum top",
	},
	{
		code: DiskFull, severity: Warning, scope: ScopeMachine, effects: unsound | unfinished,
		message: "the disk of {member} is full, so the member may not restart",
		remedy:  "free up or add disk space before you stop any member",
	},
	{
		code: WritesSlowed, severity: Warning, scope: ScopeMember,
		message: "{member} slows writes, because its disk is short of space: {detail}",
		remedy:  spaceRemedy,
	},
	{
		code: DiskLow, severity: Warning, scope: ScopeMachine,
		message: "the disk of {member} is short of space: {detail}",
		remedy:  "free up or add disk space, or lower --quota-backend-bytes",
		causes:  []Code{DiskFull},
	},
	{
		code: OldCopies, severity: Warning, scope: ScopeMachine, effects: private,
		message: "{member} keeps data that was set aside: {detail}",
		remedy: "check that a directory is not the newest or the only copy of data that you " +
			"need, and only then delete it",
	},
	{
		code: DiskSlow, severity: Warning, scope: ScopeMachine,
		message: "the disk of {member} delays writes: an fsync takes up to {detail}",
		remedy:  "measure the disk, and move the Raft log to a faster one with --wal-dir",
		command: diskCommand,
		causes:  []Code{DiskStalled},
	},
	{
		code: NetworkSlow, severity: Warning, scope: ScopeMachine,
		message: "{member} has a high round-trip time to {detail}",
		remedy:  "measure the network, or raise --election-timeout on all members",
		command: networkCommand,
	},
	{
		code: Elections, severity: Warning, scope: ScopeMember,
		message: "{member} has seen {detail}",
		remedy: "unless restarts or leadership transfers explain them, check the disks and the " +
			"network for stalls, or raise --election-timeout",
	},
	{
		code: MemoryLow, severity: Warning, scope: ScopeMachine,
		message: "{member} is short of memory: {detail}",
		remedy:  MemoryRemedy,
	},
	{
		code: DescriptorsLow, severity: Warning, scope: ScopeMachine,
		message: "{member} is short of file descriptors: {detail}",
		remedy:  "close idle client connections, or raise the limit of open files",
	},
	{
		code: Displaced, severity: Warning, scope: ScopeStore,
		message: "this cluster is stopped and listed as deleted, but its data is kept: {detail}",
		remedy: "to use it, delete the other cluster, and undelete this one by its ID; " +
			"otherwise delete it by its ID with --keep DURATION",
	},
	{
		code: DeletedCopyMissing, severity: Warning, scope: ScopeStore,
		message: "the copy of this deleted cluster on {member} is missing: {detail}",
		remedy: "if the machine was removed, run \"kvorum cluster drain {member}\"; otherwise " +
			"restore the cluster from its backup, or delete it again with --keep 1s",
	},
	{
		code: TLSInvalid, severity: Warning, scope: ScopeMachine,
		effects: noRestart | private | unfinished,
		message: "{member} has an unusable TLS file, and should not restart: {detail}",
		remedy:  "replace or correct the file, and check that the service can read it",
	},
	{
		code: TLSIncomplete, severity: Warning, scope: ScopeMachine, effects: private | unfinished,
		message: "{member} does not fully apply a TLS file: {detail}",
		remedy:  "replace the file with a valid one from its CA; the member reloads it",
	},
	{
		code: CRLDeferred, severity: Warning, scope: ScopeMachine, effects: private | unfinished,
		message: "{member} admits revoked peers, because the quorum depends on them: {detail}",
		remedy: "start the members that are down; replace the revoked ones or their " +
			"certificates, one at a time; or withdraw the revocation",
	},
	{
		code: StrayFiles, severity: Warning, scope: ScopeMachine,
		message: "{member} has a problem with the files of logical clusters: {detail}",
		remedy:  "repair the file, or delete it if it is not needed",
		command: "kvorum cluster machines",
	},
	{
		code: AuditMissing, severity: Warning, scope: ScopeMember, effects: unfinished,
		message: "{member} has no audit log{detail}, so its requests are not recorded",
		remedy:  "start every member with --audit-log",
		texts:   texts{Unaudited: "{member}{detail}"},
	},
	{
		code: AuditGap, severity: Warning, scope: ScopeMember,
		message: "{member} has dropped {detail}",
		remedy:  "restart the member with --audit-log on a larger or faster disk",
	},
	{
		code: WitnessSetting, severity: Warning, scope: ScopeMember,
		message: "{member} has a witness setting without effect: {detail}",
		remedy:  "if a member has yet to join, add it; otherwise update or remove --witness",
		command: "kvorum witness status",
		texts:   texts{WitnessNotes: "member {member}: {detail}"},
	},
	{
		code: SettingsDiffer, severity: Warning, scope: ScopeStore, effects: unfinished,
		message: "the members differ in {detail}",
		remedy: "give every member the same value, and complete the rolling restart; for " +
			"--archive, also check the mounts; for CAs and revocation lists, install the same " +
			"files on every member",
	},
	{
		code: MixedVersions, severity: Warning, scope: ScopeStore, effects: unfinished,
		message: "the members run different releases: {detail}",
		remedy:  "complete the rolling upgrade",
	},
	{
		code: Migrating, severity: Warning, scope: ScopeStore, effects: unfinished,
		message: "a migration from etcd is in progress",
		remedy:  "complete the migration, or roll it back",
		command: "kvorum migrate status",
	},
}

// unknown stands in for a code of a later release.
var unknown = row{
	severity: Error, scope: ScopeMember, effects: unsound | noRestart,
	message: "{member} reports a problem that this release cannot describe: {detail}",
	remedy:  "run \"kvorum status\" from the member's release",
}

var rows = func() map[Code]row {
	all := make(map[Code]row, len(table))
	for i, r := range slices.Concat(table, checklist) {
		r.position = i
		all[r.code] = r
	}
	return all
}()

func (c Code) row() row {
	if r, known := rows[c]; known {
		return r
	}
	return unknown
}

// HasDetailForTenants reports whether a logical cluster's clients may see an observation's detail.
// Any other detail could show the machine's paths or resources.
func (o Observation) HasDetailForTenants() bool {
	isAlarm := o.Subject != ""
	return isAlarm || o.Code.row().effects&forTenants != 0
}
