package main

// mutant is a deliberate bug: in file, from is replaced with to. One of tests, in pkg, must fail.
type mutant struct {
	name, rule, mistake string
	file, from, to      string
	pkg, tests          string
	// outside holds the arguments with which the mutated kvorum binary detects the bug itself, or
	// "" if neither a load test nor a simulation exposes it. root reports whether that requires
	// root.
	outside string
	root    bool
}

const (
	hammer = "hammer --lab --verify"
	sim    = "sim --count=3000"
)

var mutants = []mutant{
	{
		name: "unsafe-allowed", rule: "R8",
		mistake: "--force-new-cluster does not check whether the cluster still has quorum",
		file:    "internal/member/forcenewcluster.go", from: "if c.HasQuorum == nil {",
		to:  "if true {",
		pkg: "internal/member", tests: "TestForceNewClusterIsRefused",
	},
	{
		name: "early-acknowledge", rule: "R2",
		mistake: "writes are acknowledged before they are synced",
		file:    "replica/raftlog/write.go",
		from:    "if err := s.file.SyncData(); err != nil {",
		to:      "if err := error(nil); err != nil {",
		pkg:     "replica/raftlog", tests: "TestCrashAtEveryFileOperation",
		outside: hammer + " --faults=outage", root: true,
	},
	{
		name: "recovery-stops-at-commit", rule: "R2",
		mistake: "a recovery replays only to the stored commit index",
		file:    "internal/storage/restore/directory.go",
		from:    "m.highest().Index",
		to:      "group.Index(m.log.HardState().GetCommit())",
		pkg:     "internal/member", tests: "TestRecoveryReplaysBeyondTheCommitIndex",
	},
	{
		name: "unfenced-witness", rule: "R8",
		mistake: "a witness is reported as fenced after a failure",
		file:    "internal/storage/restore/fencing.go",
		from:    "fenced && !failed",
		to:      "fenced",
		pkg:     "internal/storage/restore", tests: "TestUnreachableWitnessIsNotReportedAsFenced",
	},
	{
		name: "inconsistent-source", rule: "R80",
		mistake: "a member under a CORRUPT alarm repairs another",
		file:    "internal/member/integrity/peers.go",
		from:    "case state.AlarmActive(pb.AlarmType_CORRUPT, m.member.ID()),",
		to:      "case",
		pkg:     "internal/member/integrity", tests: "TestInconsistentMemberIsNoSource",
	},
	{
		name: "foreign-source", rule: "R60",
		mistake: "a database is repaired from another history",
		file:    "internal/member/integrity/peers.go",
		from:    "req.From, req.History",
		to:      "req.From, r.History()",
		pkg:     "internal/member", tests: "TestRepairRequiresTheSameHistory",
	},
	{
		name: "last-copy-unfit", rule: "R80",
		mistake: "the last copy leaves service because of corruption",
		file:    "internal/member/integrity/monitor.go",
		from:    "m.hasIntactPeer.Load() && ",
		to:      "",
		pkg:     "internal/member/integrity", tests: "TestLastCopyStaysInService",
	},
	{
		name: "unlimited-repairs", rule: "R80",
		mistake: "automatic repairs fill a failing disk",
		file:    "internal/member/integrity/repair.go",
		from:    "len(kept) >= maxKeptDatabases",
		to:      "false",
		pkg:     "internal/member/integrity", tests: "TestAutomaticRepairsAreLimited",
	},
	{
		name: "open-root-resets-password", rule: "R73",
		mistake: "any client of an open root resets an archived tenant's password",
		file:    "internal/feature/logical/access.go",
		from:    "resets.check(root.Auth.IsAdmin(ctx))",
		to:      "resets.check(true)",
		pkg:     "internal/feature/logical", tests: "TestRestoresDoNotOpenAccess",
	},
	{
		name: "open-import", rule: "R73",
		mistake: "--forbid-open-clusters admits imported data without authentication",
		file:    "internal/feature/logical/access.go",
		from:    "e.MustBeClosed = true",
		to:      "e.MustBeClosed = false",
		pkg:     "internal/feature/logical", tests: "TestRestoresDoNotOpenAccess",
	},
	{
		name: "etcd-wal-unsynced", rule: "R2",
		mistake: "a member that follows etcd acknowledges entries before they are synced",
		file:    "internal/feature/migration/etcddir/wal.go",
		from:    "return l.tail.SyncData()", to: "return nil",
		pkg: "internal/feature/migration/etcddir", tests: "TestWriterSurvivesPowerLoss",
	},
	{
		name: "unproven-erase", rule: "R65",
		mistake: "a removed member erases its files without proof that the cluster has them",
		file:    "internal/lifecycle/decide.go",
		from:    " && c.History.Contains(*own)", to: "",
		pkg: "internal/lifecycle", tests: "TestRemovedMemberKeepsItsFilesWithoutProof",
	},
	{
		name: "outdated-not-intact", rule: "R65",
		mistake: "an outdated or removed directory is replaced like a corrupt one",
		file:    "internal/lifecycle/disk.go",
		from:    "d.State != Damaged", to: "d.State == Reverted",
		pkg: "internal/lifecycle", tests: "TestOnlyDamagedFilesAreReplacedWithoutProof",
	},
	{
		name: "uncounted-grants", rule: "R28",
		mistake: "grants in flight do not count toward --max-leases",
		file:    "internal/member/admission/leases.go",
		from:    "limit-existing-l.granting", to: "limit-existing",
		pkg: "internal/member/admission", tests: "TestGrantsInFlightCountTowardMaxLeases",
	},
	{
		name: "shared-user-name", rule: "R28",
		mistake: "the same user name in two tenants is one client",
		file:    "internal/member/admission/principal.go",
		from:    "Cluster: p.Cluster, User: p.User", to: "User: p.User",
		pkg: "internal/member/admission", tests: "TestSameUserNameInTwoTenantsIsTwoClients",
	},
	{
		name: "stale-password", rule: "R26",
		mistake: "a stream outlives a change of its password",
		file:    "internal/member/access/stream.go",
		from:    "!p.byCertificate &&", to: "false &&",
		pkg: "internal/member/access", tests: "TestChangedPasswordEndsOnlyStreamsThatUsedIt",
	},
	{
		name: "untrusted-common-name", rule: "R27",
		mistake: "a common name is a user without --client-cert-auth",
		file:    "internal/member/access/authorizer.go",
		from:    " && a.commonNames", to: "",
		pkg: "internal/member/access", tests: "TestCommonNameRequiresClientCertAuth",
	},
	{
		name: "stale-permission", rule: "R26",
		mistake: "a read ignores a concurrent change of permissions",
		file:    "internal/member/access/allow.go",
		from:    "a.revision != 0 &&", to: "false &&",
		pkg: "internal/member/access", tests: "TestPermissionChangeInvalidatesAReadInFlight",
	},
	{
		name: "replacement-off-by-one", rule: "R25",
		mistake: "a machine is replaced although a logical cluster needs its vote",
		file:    "internal/feature/logical/removal.go",
		from:    "Reached(others,", to: "Reached(others+1,",
		pkg: "internal/feature/logical", tests: "TestReplacedMachineIsNeeded.*",
	},
	{
		name: "stale-quorum", rule: "R25",
		mistake: "a frozen voter counts toward the quorum after a membership change",
		file:    "internal/raft/quorum/quorum.go",
		from:    " && (counts || e.timedOut)", to: "",
		pkg: "internal/raft/quorum", tests: "TestCheck",
	},
	{
		name: "cut-middle", rule: "R9", mistake: "corruption in the middle of the log is " +
			"truncated like a torn tail",
		file: "replica/raftlog/scan.go", from: "if t.offset < t.provenTo {", to: "if false {",
		pkg: "replica/raftlog",
		tests: "TestEveryFlippedByteAfterCloseIsFound|" +
			"TestEveryFlippedByteAfterKillIsFound|TestMiddleOfTheLogIsNeverCut|" +
			"TestLastRecordIsFoundAfterZeros",
		outside: sim,
	},
	{
		name: "blind-compare", rule: "R10",
		mistake: "a transaction does not compare the key's modification revision",
		file:    "internal/kv/store/txn.go",
		from:    "order = cmp.Compare(kv.ModRevision, c.GetModRevision())", to: "order = 0",
		pkg: "internal/kv/store", tests: "Test.*(Txn|Model).*", outside: hammer,
	},
	{
		name: "derived-revision", rule: "R11",
		mistake: "an imported database takes its revision from the newest surviving change",
		file:    "internal/kv/store/import.go", from: "i.loader.AdvanceRevision(revision)",
		to:  "_ = revision",
		pkg: "internal/kv/store", tests: "TestImport.*",
	},
	{
		name: "early-leader", rule: "R13",
		mistake: "a leader serves reads before it has committed an entry of its own term",
		file:    "replica/core/reads.go",
		from:    "if now.Role != Leader || !now.CommittedInTerm ||", to: "if now.Role != Leader ||",
		pkg: "replica/core",
		tests: "TestFollowerReadWaitsForCommit|TestSingleVoterReadWaitsForCommit|" +
			"TestFollowerReadCountsTowardQuorum|TestScenarios",
		outside: sim,
	},
	{
		name: "stale-reads", rule: "R14",
		mistake: "a member serves linearizable reads from its local state",
		file:    "internal/member/request/pipeline.go",
		from:    "return p.trackRead(who, req, req.Serializable)",
		to:      "return p.trackRead(who, req, true)",
		pkg:     "internal/member", tests: "TestWhatIsProposedAndWhatIsRead", outside: hammer,
	},
	{
		name: "hasty-progress", rule: "R15",
		mistake: "a progress notification overtakes earlier events",
		file:    "internal/kv/watch/round.go",
		from:    "if !s.hasUndelivered(c.response.Revision) {",
		to:      "if true {",
		pkg:     "internal/kv/watch",
		tests:   "TestProgressFollowsAllEarlierEvents",
		outside: sim,
	},
	{
		name: "skipped-revision", rule: "R17",
		mistake: "a watcher skips a revision after a full response",
		file:    "internal/kv/watch/collect.go",
		from:    "c.Revision = min(c.Revision, revision-1)\n",
		to:      "c.Revision = min(c.Revision, revision)\nreturn false\n",
		pkg:     "internal/kv/watch", tests: "Test.*", outside: sim,
	},
	{
		name: "untold-delete", rule: "R17", mistake: "watchers are not notified of deletions",
		file: "internal/kv/watch/collect.go",
		from: "if c.w.matches(e) {", to: "if c.w.matches(e) && !e.Deleted {",
		pkg: "internal/kv/watch", tests: "Test.*", outside: hammer,
	},
	{
		name: "negative-start", rule: "R18", mistake: "a watch may start at a negative revision",
		file: "internal/kv/watch/stream.go", from: "case spec.Start < 0:", to: "case false:",
		pkg:   "internal/kv/watch",
		tests: "TestStartRevisionIsValidated",
	},
	{
		name: "lasting-lease", rule: "R20",
		mistake: "a renewed lease lasts a hundred times its TTL",
		file:    "internal/kv/lease/expirer.go",
		from:    "	e.set(i, now, seconds(l.TTL))\n	return e.term, nil, nil",
		to:      "	e.set(i, now, 100*seconds(l.TTL))\n	return e.term, nil, nil",
		pkg:     "internal/kv/lease", tests: "TestRenewGivesTheWholeTTL", outside: hammer,
	},
	{
		name: "lease-not-checked", rule: "R21",
		mistake: "a waiter acquires a lock although its lease has expired",
		file:    "internal/kv/lockqueue/waiter.go",
		from:    "case len(own) == 0 || own[0].CreateRevision != w.Created:",
		to:      "case len(own) > 1:",
		pkg:     "internal/api/etcd",
		tests: "TestLockHasAFencingToken|TestLeaseIsCheckedAfterWaiting|" +
			"TestLateCleanupKeepsTheLock|TestCleanupNeedsNoCredentials|" +
			"TestCancellationKeepsAGrantedLock",
	},
	{
		name: "open-lock", rule: "R21", mistake: "a lock waiter does not see earlier waiters",
		file: "internal/kv/mvcc/internal/read/options.go",
		from: "f.maxCreate != 0 && m.create > f.maxCreate",
		to:   "f.maxCreate != 0",
		pkg:  "internal/api/etcd",
		tests: "TestLockHasAFencingToken|TestLeaseIsCheckedAfterWaiting|" +
			"TestLateCleanupKeepsTheLock|TestCleanupNeedsNoCredentials|" +
			"TestCancellationKeepsAGrantedLock",
		outside: hammer,
	},
	{
		name: "allowed-by-default", rule: "R27",
		mistake: "a request without an authorization rule is allowed",
		file:    "internal/kv/command/operation.go", from: "return auth.ErrPermissionDenied",
		to:    "return nil",
		pkg:   "internal/kv/auth",
		tests: "TestEveryRequestHasARule|TestAllPartsOfARequest",
	},
	{
		name: "endless-inbox", rule: "R28", mistake: "the queue of incoming peer messages is " +
			"unbounded",
		file: "internal/raft/driver/receive.go",
		from: "waiting > m.cfg.Limits.InboxBytes && waiting > size",
		to:   "waiting < 0",
		pkg:  "internal/raft/driver", tests: "TestInboxLimit",
	},
	{
		name: "revoked-passes", rule: "R29", mistake: "a revoked certificate is accepted",
		file: "internal/util/tlsconfig/verify.go", from: "if o.CRLFile != \"\" {", to: "if false {",
		pkg:   "internal/util/tlsconfig",
		tests: "TestRevocationHoldsInEveryConfiguration",
	},
	{
		name: "blind-audit", rule: "R30", mistake: "the consistency check misses a divergent " +
			"member",
		file: "internal/member/integrity/checker.go",
		from: "			if other != h {", to: "			if other != h && id == 0 {",
		pkg:   "internal/member/integrity",
		tests: "TestOutliersDifferFromTheMajority|TestStatesAreComparedAtTheSameEntry",
	},
	{
		name: "foreign-member", rule: "R24", mistake: "messages from another cluster's members " +
			"are accepted",
		file: "replica/transport/grpc.go", from: "; get(\"kvorum-cluster\") != want {",
		to:  "; want == \"\" {",
		pkg: "replica/transport",
		tests: "TestWrongClusterOrMemberIsRefused|" +
			"TestLostDiskIsDetectedOnIncomingConnection",
	},
	{
		name: "unchecked-txn", rule: "R37", mistake: "transactions are not checked against quotas",
		file: "internal/kv/store/quotacheck.go", from: "return a.checkGrowth(deletes)",
		to:  "_ = a.checkGrowth(deletes)\n\treturn nil",
		pkg: "internal/kv/store", tests: "TestQuota.*", outside: sim,
	},
	{
		name: "unsaved-usage", rule: "R37", mistake: "the usage of a quota is not stored",
		file: "internal/kv/store/quotatable.go", from: "b.Set(row.key(), row.encode())",
		to:  "b.Set(row.key(), row.published.encode())",
		pkg: "internal/kv/store", tests: "TestQuota.*", outside: sim,
	},
	{
		name: "trusted-archive", rule: "R9", mistake: "a corrupt archive object is accepted",
		file: "replica/archive/format.go", from: "; got != want {", to: "; got != want && false {",
		pkg: "replica/archive", tests: ".*",
	},
	{
		name: "unsynced-etcd-log", rule: "R40",
		mistake: "a member acknowledges entries before etcd's WAL is synced",
		file:    "internal/feature/migration/followerrun.go",
		from:    "out.entries, out.sync);",
		to:      "out.entries, false);",
		pkg:     "internal/feature/migration",
		tests:   "TestWritesSurviveAPowerCut",
	},
	{
		name: "unsynced-etcd-vote", rule: "R40",
		mistake: "a member votes before etcd's WAL is synced",
		file:    "internal/feature/migration/followercore.go",
		from:    "sync: rd.MustSync}",
		to:      "sync: len(rd.Entries) > 0}",
		pkg:     "internal/feature/migration",
		tests:   "TestMigrationWithFaults",
	},
	{
		name: "unfenced-proposal", rule: "R41",
		mistake: "a proposal that is sent again can still be appended in a later term",
		file:    "internal/feature/migration/followerproposals.go",
		from:    "c.send(leader, m)",
		to:      "c.send(leader, m); m.Term = nil",
		pkg:     "internal/feature/migration",
		tests:   "TestMigrationWithFaults",
	},
	{
		name: "early-resend", rule: "R41",
		mistake: "a proposal is sent again before its term has ended",
		file:    "internal/feature/migration/followerproposals.go",
		from:    "case p.term < r.position.Term:",
		to:      "default:",
		pkg:     "internal/feature/migration",
		tests: "TestMigrationWithFaults|TestLeaderLoss|TestWriteInFlightAtTheCutover|" +
			"TestFaultDuringTheCutover|TestCutoverCrash",
	},
	{
		name: "unsealed-retry", rule: "R41",
		mistake: "a proposal in flight at a cutover is reported as not applied",
		file:    "internal/feature/migration/followerproposals.go",
		from:    "case p.term > sealed:",
		to:      "case false:",
		pkg:     "internal/feature/migration",
		tests:   "TestLeaderLoss|TestWriteInFlightAtTheCutover",
	},
	{
		name: "shared-read-index", rule: "R41",
		mistake: "a read uses the response to a request that was sent before it began",
		file:    "internal/feature/migration/followerreads.go",
		from:    "firstID: c.reads.lastID + 1}",
		to:      "firstID: c.reads.lastID}",
		pkg:     "internal/feature/migration",
		tests:   "TestMigrationWithFaults",
	},
	{
		name: "cutover-forgets-vote", rule: "R42",
		mistake: "the converted Raft log has no vote",
		file:    "internal/feature/migration/migrate.go",
		from:    "hard.Vote = new(etcd.GetVote())",
		to:      "hard.Vote = nil",
		pkg:     "internal/feature/migration",
		tests:   "TestCutoverCrash",
	},
	{
		name: "untested-protocol", rule: "R43",
		mistake: "the cluster cuts over without a test of Kvorum's protocol",
		file:    "internal/feature/migration/followercutover.go",
		from:    "id != c.id && !c.peers[id].reachesNative",
		to:      "false",
		pkg:     "internal/feature/migration",
		tests: "TestLossOfTheLastEtcd|TestLastReplacement|TestHoldByOneMember|" +
			"TestHoldOfAMemberThatIsDown|TestNativeProtocolIsTested|" +
			"TestMinorityStaysWithEtcd",
	},
	{
		name: "ignored-hold", rule: "R43",
		mistake: "a member that holds the cutover follows a peer that has cut over",
		file:    "internal/feature/migration/followercutover.go",
		from:    "if !found || c.hold {",
		to:      "if !found {",
		pkg:     "internal/feature/migration",
		tests: "TestLossOfTheLastEtcd|TestLastReplacement|TestHoldByOneMember|" +
			"TestHoldOfAMemberThatIsDown|TestNativeProtocolIsTested|" +
			"TestMinorityStaysWithEtcd",
	},
	{
		name: "minority-cutover", rule: "R43",
		mistake: "a minority follows a peer that has cut over",
		file:    "internal/feature/migration/followercutover.go",
		from:    "return c.applied.Config.IsQuorum(kvorum...)",
		to:      "return len(kvorum) > 0",
		pkg:     "internal/feature/migration",
		tests: "TestLossOfTheLastEtcd|TestLastReplacement|TestHoldByOneMember|" +
			"TestHoldOfAMemberThatIsDown|TestNativeProtocolIsTested|" +
			"TestMinorityStaysWithEtcd",
	},
}
