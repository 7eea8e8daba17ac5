package restoreplan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Plan describes a recovery: what comes back, what does not, and what is fenced. A restore.Job
// updates it, so that it describes the result afterward.
type Plan struct {
	// Stores has the root, followed by the logical clusters, or only one logical cluster.
	Stores []*Store `json:"stores"`
	// Fences lists the witnesses and archives that the former cluster can no longer use.
	Fences []string `json:"fences,omitempty"`
	// Losses describes the writes that may not come back.
	Losses   []string `json:"possible_losses,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Rehearsal is set if the result never uses an archive or a witness.
	Rehearsal bool `json:"rehearsal,omitempty"`

	// Reservations record the logical clusters and the drains that the backup lacks, on this
	// machine.
	Reservations []func(clustersDir string) error `json:"-"`
}

// Action is what a recovery does with a store.
type Action string

// The values of Action.
const (
	// Restore brings the store back on this machine, and Elsewhere on another one.
	Restore   Action = "restore"
	Elsewhere Action = "elsewhere"
	// SetAside moves the store's files away, and brings nothing back yet.
	SetAside Action = "set-aside"
	// Keep leaves a store alone that needs no recovery.
	Keep Action = "keep"
	// Skip leaves out a store that was not requested.
	Skip Action = "skip"
	// Fail marks a store that was requested, but cannot be brought back.
	Fail Action = "fail"
)

// RootName is the Store.Name of the root. No logical cluster can have this name.
const RootName = "(root)"

// Store is the part of a Plan for the root or for one logical cluster.
type Store struct {
	Name   string `json:"name"`
	Action Action `json:"action"`
	// Reason explains any other action than Restore, and includes the remedy.
	Reason string `json:"reason,omitempty"`
	Source string `json:"source,omitempty"`
	// Time and Revision identify the state that comes back. Time is zero if it is unknown. The
	// store resumes at NextRevision. Until Contents is set, all three are lower bounds.
	Time         time.Time `json:"time,omitzero"`
	Revision     int64     `json:"revision,omitempty"`
	NextRevision int64     `json:"next_revision,omitempty"`
	// Contents is nil until the source has been read.
	Contents *Contents `json:"contents,omitempty"`
	// AccessSource is the location of the users and roles, if later ones are kept.
	AccessSource string `json:"access_source,omitempty"`
	// Salvaged is set together with Contents if the source is a Salvage.
	Salvaged *Salvaged `json:"salvaged,omitempty"`

	// Create restores a logical cluster below a machine's clusters directory.
	Create func(ctx context.Context, clustersDir string) error `json:"-"`
}

// Contents summarizes a database.
type Contents struct {
	Keys   int  `json:"keys"`
	Leases int  `json:"leases"`
	Users  int  `json:"users"`
	Roles  int  `json:"roles"`
	Auth   bool `json:"authentication"`
}

// New returns the plan of a recovery of the root.
func New() *Plan { return &Plan{Stores: []*Store{{Name: RootName, Action: Restore}}} }

// Add adds a store to the plan.
func (p *Plan) Add(name string, a Action, reason string) *Store {
	p.Stores = append(p.Stores, &Store{Name: name, Action: a, Reason: reason})
	return p.Stores[len(p.Stores)-1]
}

// Warn adds a warning, unless the plan already has it.
func (p *Plan) Warn(format string, args ...any) {
	p.Warnings = appendNew(p.Warnings, fmt.Sprintf(format, args...))
}

func appendNew(list []string, text string) []string {
	if slices.Contains(list, text) {
		return list
	}
	return append(list, text)
}

// Names returns the names of the logical clusters with the given action.
func (p *Plan) Names(a Action) (names []string) {
	for _, s := range p.Stores[1:] {
		if s.Action == a {
			names = append(names, s.Name)
		}
	}
	return names
}

// Err returns an error if a requested logical cluster does not come back.
func (p *Plan) Err() (err error) {
	for _, s := range p.Stores {
		if s.Action == Fail {
			err = errors.Join(err, fmt.Errorf("logical cluster %s cannot be restored: %s", s.Name,
				s.Reason))
		}
	}
	if err != nil && p.Stores[0].Action == Restore {
		err = fmt.Errorf("%w\nthe other stores are not affected. Fix the cause. After \"kvorum "+
			"recover\", repeat that command with --all. After a restore or an import, run "+
			"\"kvorum set-aside DIR --all\", and repeat the command", err)
	}
	return err
}

// Print prints the plan for an operator.
func (p *Plan) Print(out io.Writer) {
	var t terminal.Table
	t.Add("STORE", "ACTION", "AS OF", "REVISION", "NEXT REVISION", "SOURCE")
	var reasons []string
	names := make(map[string][]string)
	for _, s := range p.Stores {
		t.Add(s.row()...)
		if s.Reason != "" {
			reasons, names[s.Reason] = appendNew(reasons, s.Reason), append(names[s.Reason], s.Name)
		}
	}
	t.Print(out)
	if c := p.Stores[0].Contents; c != nil {
		name := p.Stores[0].Name
		if name == RootName {
			name = "The root"
		}
		fmt.Fprintf(out, "- %s has %s.\n", name, c)
	}
	for _, reason := range reasons {
		fmt.Fprintf(out, "- %s: %s.\n", strings.Join(names[reason], ", "), reason)
	}
	for _, s := range p.Stores {
		s.Salvaged.Print(out, s.Name)
		if s.AccessSource != "" {
			fmt.Fprintf(out, "- %s: the latest users and roles are kept, with authentication on. "+
				"They come from %s. To restore those of the backup, pass "+
				"--revive-revoked-access.\n", s.Name, s.AccessSource)
		}
	}
	for _, loss := range p.Losses {
		fmt.Fprintf(out, "- %s\n", loss)
	}
	switch {
	case p.Rehearsal:
		fmt.Fprintln(out, "- This is a rehearsal: the result ignores --archive and --witness.")
	case len(p.Fences) > 0:
		fmt.Fprintf(out, "- The former cluster will be fenced off from %s.\n",
			textutil.List(p.Fences))
	default:
		fmt.Fprintln(out, "- No witness or archive is fenced.")
	}
	for _, warning := range p.Warnings {
		fmt.Fprintf(out, "- WARNING: %s\n", warning)
	}
}

func (s *Store) row() []string {
	row := []string{s.Name, string(s.Action), "-", "-", "-", cmp.Or(s.Source, "-")}
	if !s.Time.IsZero() {
		row[2] = s.Time.UTC().Format(time.RFC3339)
	}
	if s.NextRevision != 0 {
		format := "%d"
		if s.Contents == nil {
			format = "%d or later"
		}
		row[3], row[4] = fmt.Sprintf(format, s.Revision), fmt.Sprintf(format, s.NextRevision)
	}
	return row
}

// String describes the contents in a phrase.
func (c *Contents) String() string {
	state := "off"
	if c.Auth {
		state = "on"
	}
	return fmt.Sprintf("%s, %s, %s and %s, with authentication %s",
		textutil.Pluralize(c.Keys, "key"), textutil.Pluralize(c.Leases, "lease"),
		textutil.Pluralize(c.Users, "user"), textutil.Pluralize(c.Roles, "role"), state)
}
