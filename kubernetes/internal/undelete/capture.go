package undelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// ErrNotDeleted is returned, wrapped, if the history has no deletion of an object.
var ErrNotDeleted = errors.New("found no deletion")

// earlierPeriod is how long before the deletion of a namespace other deletions are reported.
const earlierPeriod = 5 * time.Minute

// Capture holds all that the undelete of one object needs from the history. It is saved as JSON.
type Capture struct {
	Root stored.Ref `json:"root"`
	// Revision is the revision of the values.
	Revision int64 `json:"revision"`
	// Moment tells the user why that revision was chosen.
	Moment string `json:"moment"`
	// IsEarlier is set if the objects may have changed between the revision and their deletion.
	IsEarlier bool `json:"isEarlier,omitempty"`
	// Notes are the user's hints for choosing another.
	Notes []string `json:"notes,omitempty"`
	// Values has the stored values by their keys. Encrypted ones stay encrypted.
	Values map[string][]byte `json:"values"`

	uid types.UID // of the root; empty if that is unreadable
}

// CaptureAll returns the captures of some roots. liveUIDs has those that exist now. If at is zero,
// each root is captured just before its own deletion. progress is called for each long step.
func CaptureAll(
	ctx context.Context, r *history.Reader, roots []stored.Ref, at moment.Moment,
	liveUIDs map[stored.Ref]types.UID, progress func(format string, args ...any),
) (captures []*Capture, _ error) {
	var located []*Capture
	var notDeleted error
	for _, root := range roots {
		progress("Finding the deletion of %v", root)
		c, err := locate(ctx, r, root, at, liveUIDs[root])
		switch {
		case errors.Is(err, ErrNotDeleted) && liveUIDs[root] != "":
			// A manifest can have objects that were not deleted.
			notDeleted = fmt.Errorf("%w, and it exists: to take back a change, use \"kubectl "+
				"kvorum revert\"; to bring back deleted dependents or contents, add --at", err)
		case errors.Is(err, ErrNotDeleted):
			return nil, fmt.Errorf("%w: check the name and the namespace with \"kubectl kvorum "+
				"deleted -A\", or specify a --snapshot from before the deletion", err)
		case err != nil:
			return nil, err
		default:
			located = append(located, c)
		}
	}
	if len(located) == 0 {
		return nil, notDeleted
	}
	slices.SortStableFunc(located, func(a, b *Capture) int {
		return cmp.Compare(a.Revision, b.Revision)
	})
	latest := located[len(located)-1].Revision
	covered := map[types.UID]bool{}
	for _, c := range located {
		if uid := liveUIDs[c.Root]; uid != "" && c.Revision < latest {
			// An object that had returned before the last deletion was lost in another accident.
			then, err := r.Object(ctx, latest, c.Root)
			if err != nil {
				return nil, err
			}
			if then != nil && then.GetUID() == uid {
				continue
			}
		}
		// The earliest deletion often includes the others, which then need no reading.
		if covered[c.uid] {
			continue
		}
		progress("Reading %v and its dependents", c.Root)
		if err := c.fill(ctx, r, covered); err != nil {
			return nil, err
		}
		captures = append(captures, c)
	}
	return captures, nil
}

// locate returns a capture without values. If at is zero, it finds the last revision before the
// deletion of root. liveUID is that of the object that has root's name now, if there is one.
func locate(
	ctx context.Context, r *history.Reader, root stored.Ref, at moment.Moment, liveUID types.UID,
) (*Capture, error) {
	revision, err := r.Source.Revision(ctx, at)
	if err != nil {
		return nil, err
	}
	o, err := r.Object(ctx, revision, root)
	if err != nil {
		return nil, err
	}
	isIntact := o != nil && !stored.IsTerminating(o)
	c := &Capture{Root: root, Revision: revision}
	if isIntact {
		c.uid = o.GetUID()
	}
	switch {
	case !at.IsZero() && !isIntact:
		return nil, fmt.Errorf("%v did not exist at revision %d, or was already being deleted: "+
			"omit --at, or choose a moment with \"kubectl kvorum history\"", root, revision)
	case !at.IsZero():
		c.Moment, c.IsEarlier = "as requested", true
		return c, nil
	case isIntact && o.GetUID() != liveUID:
		// The source is a snapshot from before the deletion.
		c.Moment, c.IsEarlier = "the latest one in the source", true
		return c, nil
	}
	// A deletion can take many writes, and the values are intact only before the first.
	events, gaps, err := r.Search(ctx, history.Query{
		Selection: history.Selection{root},
		Keep:      (*history.Event).BeginsDeletion,
	}, moment.Moment{}, history.Ago(24*time.Hour), history.Beginning)
	if err != nil {
		return nil, err
	}
	if len(events) == 0 {
		return nil, fmt.Errorf("%w of %v%s", ErrNotDeleted, root, parenthesize(gaps.After(0)))
	}
	deletion := events[len(events)-1]
	c.Revision, c.Moment = deletion.Revision-1, "just before its deletion"
	c.uid = ""
	if deletion.Err == nil {
		c.uid = deletion.Before.GetUID()
	}
	if !deletion.Time.IsZero() {
		c.Moment += " at " + deletion.Time.Local().Format(time.RFC3339)
	}
	for _, gap := range gaps.After(deletion.Revision) {
		c.Notes = append(c.Notes, "It may have been deleted again later, because "+gap+".")
	}
	if len(events) > 1 {
		c.Notes = append(c.Notes, fmt.Sprintf("It was also deleted earlier. To restore what it "+
			"had then, add --at=%d.", events[len(events)-2].Revision-1))
	}
	if root.Resource == stored.Namespaces {
		err = c.noteEarlierDeletions(ctx, r, deletion.Time)
	}
	return c, err
}

func parenthesize(gaps []string) string {
	if len(gaps) == 0 {
		return ""
	}
	return " (" + strings.Join(gaps, "; ") + ")"
}

// noteEarlierDeletions covers "kubectl delete -f", which may delete some objects before their
// namespace. Only the user knows whether those deletions were part of the accident.
func (c *Capture) noteEarlierDeletions(ctx context.Context, r *history.Reader, at time.Time) error {
	q := history.Query{Selection: history.Selection{{Namespace: c.Root.Name}}, Until: c.Revision}
	if !at.IsZero() {
		q.Since = moment.Moment{Time: at.Add(-earlierPeriod)}
	}
	deletions, _, err := r.Deletions(ctx, q)
	deletions = slices.DeleteFunc(deletions, func(d *history.Deletion) bool {
		return d.Ref == c.Root
	})
	if len(deletions) > 0 {
		c.Notes = append(c.Notes, fmt.Sprintf("Not included: %s deleted shortly before the "+
			"namespace, beginning with %s. For the state before that, add --at=%d.",
			textutil.Pluralize(len(deletions), "object"), deletions[0].Ref.Argument(),
			deletions[0].Revision-1))
	}
	return err
}

// fill reads the values of the root and of all that its deletion has deleted, and adds their UIDs
// to covered.
func (c *Capture) fill(ctx context.Context, r *history.Reader, covered map[types.UID]bool) error {
	g, values := newGraph(r.Codec), map[stored.Ref][]byte{}
	var searched scope
	// Each object that joins can have dependents in a further namespace.
	for {
		next := scopeOf(g.dependentsOf(c.Root))
		if next.equals(searched) {
			break
		}
		isNew := func(ref stored.Ref) bool { return next.contains(ref) && !searched.contains(ref) }
		err := r.Each(ctx, c.Revision, isNew, func(ref stored.Ref, value []byte) {
			g.add(ctx, ref, value)
			// A whole cluster may not fit in memory, so its few members are read again.
			if !next.isEverything {
				values[ref] = value
			}
		})
		if err != nil {
			return err
		}
		searched = next
	}
	members := g.dependentsOf(c.Root)
	isKept := func(ref stored.Ref) bool { return members[ref] || g.unreadable[ref] != nil }
	if searched.isEverything {
		err := r.Each(ctx, c.Revision, isKept,
			func(ref stored.Ref, value []byte) { values[ref] = value })
		if err != nil {
			return err
		}
	}
	c.Values = map[string][]byte{}
	for ref, value := range values {
		if isKept(ref) {
			c.Values[r.Codec.Layout.Key(ref)] = value
		}
		if members[ref] && g.uids[ref] != "" {
			covered[g.uids[ref]] = true
		}
	}
	return nil
}

// CheckCurrent rejects the capture of a Namespace or a CRD that has returned, and has lost objects
// again. The user may mean either accident, and the earlier one would bring outdated objects back.
func (c *Capture) CheckCurrent(ctx context.Context, r *history.Reader, liveUID types.UID) error {
	if !c.Root.IsContainer() || c.IsEarlier || liveUID == "" {
		return nil
	}
	contents := stored.Ref{Namespace: c.Root.Name}
	if c.Root.Resource == stored.CRDs {
		contents = stored.Ref{Resource: schema.ParseGroupResource(c.Root.Name)}
	}

	events, _, err := r.Events(ctx, history.Query{
		Selection: history.Selection{c.Root, contents},
		Since:     moment.Moment{Revision: c.Revision + 1},
		Keep: func(e *history.Event) bool {
			isLoss := e.BeginsDeletion() && (e.Err != nil || !e.Object().IsRebuilt())
			return isLoss || (e.Ref == c.Root && e.Type == history.Created)
		},
	})
	hasReturned := false
	for _, e := range events {
		if e.Type == history.Created {
			hasReturned = true
		} else if hasReturned {
			return fmt.Errorf("%v has returned since its deletion, and objects such as %s were "+
				"deleted after that. To bring those back, find them with \"kubectl kvorum "+
				"deleted\", and add --at with a moment before them. For the older objects, "+
				"add --at=%d", c.Root, e.Ref.Argument(), c.Revision)
		}
	}
	return err
}
