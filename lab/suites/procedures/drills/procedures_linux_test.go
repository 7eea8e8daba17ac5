package drills

// procedure is a row of the matrix.
type procedure struct {
	name string
	run  func(*drill)
	// applies selects the installations for which the manual has the procedure.
	applies func(installation) bool
}

var procedures = []procedure{
	{"routine", routine, always},
	{"maintenance", maintenance, always},
	{"rolling-restart", rollingRestart, always},
	{"rolling-upgrade", rollingUpgrade, always},
	{"change-settings", changeSettings, without(autopilot)},
	{"delete-pods", deletePods, with(pods)},
	{"enable-tls", enableTLS, func(i installation) bool {
		// The chart's TLS is chosen at the installation.
		return i.features&(secured|pods|embedded) == 0
	}},
	{"rotate-certificates", rotateCertificates, with(secured)},
	{"expire-certificates", expireCertificates, with(secured)},
	{"revoke-certificates", revokeCertificates, with(secured)},
	{"enable-archive", enableArchive, without(archive)},
	{"rotate-archive-key", rotateArchiveKey, with(archive)},
	{"lost-archive", lostArchive, with(archive)},
	{"new-disks", newDisks, always},
	{"replace-machine", replaceMachine, func(i installation) bool {
		return i.redundant() && !i.has(pods) // a pod keeps its address, as in new-disks
	}},
	{"replace-leader", replaceLeader, without(pods)},
	{"return-to-new-leader", returnToNewLeader, three(0, pods)},
	{"move-tenants", moveTenants, three(logical, 0)},
	{"add-remove-machine", addAndRemoveMachine, always},
	{"new-addresses", newAddresses, without(pods)},
	{"replace-witness", replaceWitness, func(i installation) bool { return i.voters == 2 }},
	{"undelete-tenant", undeleteTenant, with(logical)},
	{"restore-tenant", restoreTenant, with(logical)},
	{"restore-in-place", restoreInPlace, with(logical | archive)},
	{"purge-tenant", purgeTenant, with(logical)},
	{"restore-keys", restoreKeys, with(archive)},
	{"restore-snapshot", restoreSnapshot, always},
	{"restore-root", restoreRoot, with(logical)},
	{"restore-archive", restoreArchive, with(archive)},
	{"point-in-time", pointInTime, with(archive)},
	{"machine-images", machineImages, always},
	{"outage", outage, func(i installation) bool { return i.voters == 3 && !i.has(pods) }},
	{"quorum-loss", quorumLoss, replicated},
	{"second-recovery", secondRecovery, three(logical, pods)}, // a witness would reject it
	{"history-conflict", historyConflict, replicated},
	{"merge-keys", mergeKeys, replicated},
	{"repair-database", repairDatabase, replicated},
	{"corrupt-alarm", corruptAlarm, replicated},
	{"crash-loop", crashLoop, func(i installation) bool {
		return i.redundant() && i.has(pods) && !i.has(autopilot)
	}},
	{"full-disk", fullDisk, always},
	{"full-quota", fullQuota, always},
	{"full-memory", fullMemory, with(budget)},
	{"salvage", salvage, without(pods)},
	{"recover-during-join", recoverDuringJoin, three(autopilot, pods|embedded)},
	{"old-members-return", oldMembersReturn, three(0, pods)},
	{"initial-snapshot", initialSnapshot, three(0, logical|archive|pods|embedded)},
	{"follow-changes", followChanges, with(archive)},
	{"demote-member", demoteMember, three(0, secured|pods)},
	{"discover-cluster", discoverCluster, without(secured)},
	{"shrink-tenants", shrinkTenants, three(logical, 0)},
	{"retire-machine", retireMachine, three(logical, pods)},

	{"wrong-machine", wrongMachine, without(pods)},
	{"wrong-settings", wrongSettings, without(pods | embedded)},
	{"old-disk", oldDisk, three(0, pods)},
	{"two-roots", twoRoots, three(logical, pods|archive)},
	{"mixed-backups", mixedBackups, three(0, logical|archive|pods)},
	{"churn-tenants", churnTenants, three(logical, pods|archive)},
	{"restore-older-snapshot", restoreOlderSnapshot, with(logical | archive)},
	{"recover-old-disk", recoverOldDisk, func(i installation) bool {
		return i.has(archive) && !i.has(pods) && i.voters != 2 // the witness needs other steps
	}},
	{"busy-port", busyPort, with(logical)},
	{"copy-directory", copyDirectory, with(waldir)},
	{"unmounted-log", unmountedLog, with(waldir)},
	{"recover-from-copy", recoverFromCopy, three(waldir, logical)},
	{"recover-set-aside", recoverSetAside, without(pods)},
}

// shortCells run on real machines with -short. They need etcd, mounts and real signals.
var shortCells = []string{"restore-archive/one", "rolling-restart/three-pods", "quorum-loss/two"}

func always(installation) bool { return true }

func replicated(i installation) bool { return i.voters > 1 }

func with(f features) func(installation) bool {
	return func(i installation) bool { return i.has(f) }
}

func without(f features) func(installation) bool {
	return func(i installation) bool { return i.features&f == 0 }
}

// three selects the installations with three voters, all of some features and none of others.
func three(all, none features) func(installation) bool {
	return func(i installation) bool { return i.voters == 3 && i.has(all) && i.features&none == 0 }
}
