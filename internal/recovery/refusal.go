package recovery

import (
	"errors"
	"fmt"
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Choose returns the source to recover from: the one named from, or by default the newest. It
// returns an error with the remedy if the recovery is unnecessary or cannot run on this member. If
// only the latter is the case, it also returns the source.
func (s *Survey) Choose(from string) (*Source, error) { return s.result(s.choose(from)) }

func (s *Survey) result(c choice) (*Source, error) {
	if broken := s.brokenInvariant(c); broken != "" {
		return nil, fmt.Errorf("internal error: expected that %s; report this as a bug", broken)
	}
	if c.verdict == proceed {
		return c.source, nil
	}
	if err := s.explainTarget(c); err != nil {
		return c.source, err
	}
	return nil, s.explain(c)
}

// explain returns the error for a verdict that has selected no source.
func (s *Survey) explain(c choice) error {
	switch c.verdict {
	case quorumIsRunning, quorumBehindArchive, quorumOfAnotherRecovery:
		// The procedure of the error is always NoRecovery: logical clusters may need a recovery.
		return refuse(NoRecovery, "member %s has a quorum%s", c.source.Name, s.remedyBesideQuorum())
	case quorumWithCorruptLog:
		return refuse(NoRecovery, "member %s has a quorum, but its Raft log is corrupt: run "+
			"\"kvorum snapshot save\" before it stops, and see \"kvorum status\"", c.source.Name)
	case witnessIsFenced:
		return SecondRecovery(errors.New(s.Witness.Problem))
	case rehearsalOnOriginal:
		return usage.Errorf("the rehearsal would run at this member's address in a cluster in "+
			"which %s is running: use a copy of the data directory, with other listen and "+
			"advertised URLs", s.originalPeer)
	case noSuchSource:
		return usage.Errorf("--from %s is not one of the sources above", c.from)
	case sourceIsUnusable:
		return usage.Errorf("--from %s cannot be used: %s", c.from, c.source.Problem)
	case historiesConflict:
		return refuse(ResolveConflict, "%s and %s have conflicting histories, so neither is "+
			"newer: compare them with \"kvorum conflict\", and select a source with --from",
			c.source.Name, strings.Join(s.conflicting(c.source), ", "))
	case membersFormQuorum:
		return refuse(StartMembers, "%d of %d voting members have their data, which is a quorum: "+
			"start them and check the network, and the cluster resumes without data loss; to "+
			"recover anyway, select a source with --from", len(s.survivingVoters()), s.voterCount())
	case witnessCompletesQuorum:
		return refuse(StartMembers, "%d of %d voting members have their data, which is a quorum "+
			"with the witness: start them and check their access to the witness, and the cluster "+
			"resumes without data loss; to recover anyway, select a source with --from",
			len(s.survivingVoters()), s.voterCount())
	case logDiskIsMissing:
		return fmt.Errorf("the Raft log of %s was not found, which does not mean that it is lost: "+
			"mount the disk of its --wal-dir and start the member or, if that disk is lost, pass "+
			"--salvage or select a source with --from", c.source.Name)
	case newestIsUnknown:
		return fmt.Errorf("cannot determine the newest data because of %s: fix that problem, or "+
			"select a source with --from", textutil.List(s.uninspected()))
	case nothingFound:
		// Runbooks match this procedure on a rebuilt machine, so only the text has the doubt.
		return refuse(RestoreSnapshot, "no data was found, which does not mean that it is lost: "+
			"check the data directory, run this command on the other members, or pass --archive; "+
			"if all disks are lost, restore a snapshot file with \"kvorum snapshot restore\"")
	case nothingUsable:
		return refuse(RestoreSnapshot, "no source has usable data: run this command on another "+
			"member, pass --archive, or restore a snapshot file with \"kvorum snapshot restore\"")
	}
	return fmt.Errorf("internal error: no remedy for %q; report this as a bug", c.verdict)
}

// remedyBesideQuorum completes "member NAME has a quorum" with the remedy for the procedure that
// Diagnose reports.
func (s *Survey) remedyBesideQuorum() string {
	switch s.diagnoseQuorum() {
	case ResolveConflict:
		return ", but the members have conflicting histories: compare them with \"kvorum conflict\""
	case JoinRecovered:
		return " in a cluster that was recovered without this member: to give up this member's " +
			"later writes, run \"kvorum set-aside DIR\", and start it with --join"
	case ResolveCorruption:
		return ", but a copy of the data is corrupt: \"kvorum status\" shows the remedy, such as " +
			"\"kvorum member repair\" for a database, or \"kvorum hashkv\" for a CORRUPT alarm"
	case ArchiveAhead:
		return ", but the archive has entries that the cluster has lost: \"kvorum status\" shows " +
			"how to restore them, or to accept the loss"
	case RestoreSnapshot:
		return ", but the archive has newer data, so the cluster may have started empty: check " +
			"the data directories and their mounts or, if the data is lost, restore the archive; " +
			"see docs/operations/recovery/total-loss.md"
	case Undetermined:
		return ", but the archive holds the data of another cluster: check --archive or, if this " +
			"cluster has started empty, see docs/operations/recovery/total-loss.md"
	}
	return ", so the cluster needs no recovery: start a member that is down, or replace it with " +
		"\"kvorum member replace\" if its data is lost"
}

// explainTarget returns the error for a verdict of judgeTarget, or nil for any other.
func (s *Survey) explainTarget(c choice) error {
	switch c.verdict {
	case salvageNotRequested:
		return refuse(ResolveCorruption, "pass --salvage to recover what is readable on %s, or "+
			"restore a backup with --archive or \"kvorum snapshot restore\"", c.source.Name)
	case sourceIsRemote:
		return refuse(RecoverElsewhere, "the data to recover is on member %s: stop that member "+
			"and run \"kvorum recover\" there", c.source.Name)
	case ownLogIsForeign:
		return errors.New(s.Sources[0].Problem)
	case sourceInOtherDirectory:
		return refuse(RecoverElsewhere, "the data to recover is in %[1]s: run \"kvorum recover\" "+
			"with the flags of member %[2]s and --data-dir %[1]s", c.source.Location, c.source.Name)
	case ownDirectoryIsNewer:
		return fmt.Errorf("%s is corrupt, but NEWER than %s: pass --salvage or, to lose those "+
			"writes, run \"kvorum set-aside %[1]s\" and retry", s.Sources[0].Location,
			c.source.phrase())
	case ownDirectoryIsOccupied:
		return fmt.Errorf("%s is unusable: run \"kvorum set-aside %[1]s\" and retry, "+
			"to restore %s", s.Sources[0].Location, c.source.phrase())
	}
	return nil
}

// phrase names the archive or an old copy in a sentence.
func (s *Source) phrase() string {
	if s.isOldCopy() {
		return "the copy " + s.Name
	}
	return "the archive"
}
