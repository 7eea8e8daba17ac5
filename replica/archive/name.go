package archive

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// kind is the type of an object.
type kind int

const (
	kindClaim     kind = iota // the run's writer and predecessor
	kindEnd                   // the run's progress
	kindPart                  // one part of a base snapshot
	kindManifest              // the manifest, written last; completes a base snapshot
	kindLog                   // entries and marks
	kindPruned                // record of what retention has removed
	kindTried                 // result of the last restore test
	kindOwner                 // identifies the writing group of an encrypted run by its name
	kindRetention             // one member's Config.Retention
	kindIndex                 // an IndexObject
)

// Components of object names. Numbers are zero-padded, so that names sort in log order.
const (
	prunedName      = "pruned"
	triedName       = "tried"
	claimName       = "claim"
	endName         = "end"
	partPrefix      = "part-"
	manifestName    = "whole"
	basePrefix      = "base-"
	logPrefix       = "log-"
	indexPrefix     = "index-"
	runPrefix       = "run-"
	ownerPrefix     = "owner-"
	retentionPrefix = "retention-"

	timeForm = "20060102T150405.000Z"
)

// name is a parsed object name. Fields that do not apply to its kind are zero.
type name struct {
	kind kind
	run  uint32
	// first is the first entry of a log object.
	first group.Index
	// mark is the state of a base snapshot. For a log object, it is the same as Log.Last.
	mark Mark
	part int // starts at 1
	// owner is the concatenation of the group's fingerprints, see Recorder.fingerprints. For a
	// retention, it is the fingerprint of the member's name.
	owner string
	// fromLabel and indexPart are IndexObject.From and IndexObject.Part. The label of mark is To.
	fromLabel uint64
	indexPart string
}

func runName(run uint32) string { return fmt.Sprintf("%s%08d/", runPrefix, run) }

func (m Mark) text() string {
	return fmt.Sprintf("%020d-%020d-%s", m.Index, m.Label, m.Time.UTC().Format(timeForm))
}

// String returns the object's name in the store.
func (n name) String() string {
	base := runName(n.run) + basePrefix + n.mark.text() + "/"
	switch n.kind {
	case kindClaim:
		return runName(n.run) + claimName
	case kindEnd:
		return runName(n.run) + endName
	case kindPart:
		return base + partPrefix + fmt.Sprintf("%06d", n.part)
	case kindManifest:
		return base + manifestName
	case kindLog:
		return runName(n.run) + logPrefix + fmt.Sprintf("%020d-", n.first) + n.mark.text()
	case kindIndex:
		return runName(n.run) + indexPrefix +
			fmt.Sprintf("%020d-%020d-%s", n.fromLabel, n.mark.Label, n.indexPart)
	case kindOwner:
		return runName(n.run) + ownerPrefix + n.owner
	case kindRetention:
		return retentionPrefix + n.owner
	case kindTried:
		return triedName
	}
	return prunedName
}

// parseName parses an object name and reports whether it belongs to an archive.
func parseName(text string) (name, bool) {
	switch text {
	case prunedName:
		return name{kind: kindPruned}, true
	case triedName:
		return name{kind: kindTried}, true
	}
	if member, found := strings.CutPrefix(text, retentionPrefix); found && isHex(member) {
		return name{kind: kindRetention, owner: member}, true
	}
	run, rest, found := strings.Cut(text, "/")
	number, isRun := strings.CutPrefix(run, runPrefix)
	n := name{run: uint32(parseNumber(number, 32))}
	if !found || !isRun {
		return name{}, false
	}
	switch base, isBase := strings.CutPrefix(rest, basePrefix); {
	case rest == claimName:
		n.kind = kindClaim
	case rest == endName:
		n.kind = kindEnd
	case strings.HasPrefix(rest, ownerPrefix):
		n.kind, n.owner = kindOwner, strings.TrimPrefix(rest, ownerPrefix)
		if !isHex(n.owner) {
			return name{}, false
		}
	case strings.HasPrefix(rest, indexPrefix):
		from, rest, _ := strings.Cut(strings.TrimPrefix(rest, indexPrefix), "-")
		to, part, _ := strings.Cut(rest, "-")
		n.kind, n.indexPart = kindIndex, part
		n.fromLabel, n.mark.Label = parseNumber(from, 64), parseNumber(to, 64)
		if part == "" || strings.Trim(part, "0123456789abcdefghijklmnopqrstuvwxyz") != "" {
			return name{}, false
		}
	case isBase:
		at, part, _ := strings.Cut(base, "/")
		n.mark = parseMark(at)
		n.kind = kindManifest
		if digits, isPart := strings.CutPrefix(part, partPrefix); isPart {
			n.kind, n.part = kindPart, int(parseNumber(digits, 31))
		}
	default:
		n.kind = kindLog
		first, mark, _ := strings.Cut(strings.TrimPrefix(rest, logPrefix), "-")
		n.first, n.mark = group.Index(parseNumber(first, 64)), parseMark(mark)
	}
	return n, n.String() == text // the round trip catches any malformed component
}

func parseNumber(digits string, bits int) uint64 {
	n, err := strconv.ParseUint(digits, 10, bits)
	if err != nil {
		return 0
	}
	return n
}

func parseMark(text string) Mark {
	index, rest, _ := strings.Cut(text, "-")
	label, at, _ := strings.Cut(rest, "-")
	seen, err := time.Parse(timeForm, at)
	if err != nil {
		return Mark{}
	}
	return Mark{
		Index: group.Index(parseNumber(index, 64)), Label: parseNumber(label, 64), Time: seen,
	}
}
