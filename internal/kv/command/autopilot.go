package command

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/group"
)

// ActionKind identifies what autopilot did. The values are metric label values.
type ActionKind string

// The kinds of autopilot actions.
const (
	ActionReplace ActionKind = "replace" // added a learner that replaces a member
	ActionRejoin  ActionKind = "rejoin"  // the replacement has caught up
	ActionDiscard ActionKind = "discard" // deleted kept files; only release 0.2.0 does
	ActionQuota   ActionKind = "quota"   // changed the automatic quota
	ActionCompact ActionKind = "compact" // compacted the history
	ActionDisarm  ActionKind = "disarm"  // cleared an alarm
)

// ActionKinds lists every ActionKind.
var ActionKinds = []ActionKind{
	ActionReplace, ActionRejoin, ActionDiscard, ActionQuota, ActionCompact, ActionDisarm,
}

const (
	// MaxActionTextBytes limits each text of an Action.
	MaxActionTextBytes = 1024
	// maxAutopilotBytes limits an encoded Autopilot.
	maxAutopilotBytes = 128 << 10
	// maxPathBytes limits each path of a Location.
	maxPathBytes = 4096
)

// Action is an entry in the replicated journal of autopilot.
type Action struct {
	Kind ActionKind `json:"action"`
	// Time is the wall-clock time of the member that proposed the action.
	Time time.Time `json:"time"`
	// Summary states what was done, and Reason why.
	Summary string `json:"summary"`
	Reason  string `json:"reason"`
}

// NewAction returns an Action whose texts are shortened to MaxActionTextBytes.
func NewAction(kind ActionKind, now time.Time, summary, reason string) *Action {
	return &Action{Kind: kind, Time: now.UTC(), Summary: Shorten(summary), Reason: Shorten(reason)}
}

// Shorten returns at most MaxActionTextBytes of text, as valid UTF-8.
func Shorten(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), MaxActionTextBytes)], "")
}

// Valid reports whether the action has a known kind and is within the size limits.
func (a *Action) Valid() bool {
	return slices.Contains(ActionKinds, a.Kind) &&
		max(len(a.Summary), len(a.Reason)) <= MaxActionTextBytes
}

// Location is where a member stores its files. All paths are absolute.
type Location struct {
	Member  group.MemberID `json:"member,omitempty"`
	DataDir string         `json:"dataDir"`
	// LogDir is --wal-dir, or empty.
	LogDir string `json:"logDir,omitempty"`
	// DataMount and LogMount are the mount points of the two directories, or empty if unknown.
	DataMount string `json:"dataMount,omitempty"`
	LogMount  string `json:"logMount,omitempty"`
	// DataSource and LogSource are the paths of the two directories within their file systems, or
	// empty if unknown. They require feature level 2.
	DataSource string `json:"dataSource,omitempty"`
	LogSource  string `json:"logSource,omitempty"`
}

// Autopilot is a change to the replicated state of autopilot. It requires feature level 1. If the
// command also has a compaction or an alarm request, the change is made only if that has an effect.
type Autopilot struct {
	Action *Action `json:"action,omitempty"`
	// QuotaBytes, if not 0, is the new automatic quota.
	QuotaBytes int64     `json:"quotaBytes,omitempty"`
	Location   *Location `json:"location,omitempty"`
}

func (a *Autopilot) encode() []byte {
	// It cannot fail: a contains only strings, numbers and the current time
	return assert.Must(json.Marshal(a))
}

// decodeAutopilot returns nil if b is malformed.
func decodeAutopilot(b []byte) *Autopilot {
	a := new(Autopilot)
	if len(b) > maxAutopilotBytes || json.Unmarshal(b, a) != nil || a.QuotaBytes < 0 ||
		a.Action != nil && !a.Action.Valid() {
		return nil
	}
	if l := a.Location; l != nil && max(len(l.DataDir), len(l.LogDir), len(l.DataMount),
		len(l.LogMount), len(l.DataSource), len(l.LogSource)) > maxPathBytes {
		return nil
	}
	return a
}

func (a *Autopilot) describe() string {
	if a.Action == nil {
		return "autopilot: record the location of a member's files"
	}
	return "autopilot: " + string(a.Action.Kind)
}
