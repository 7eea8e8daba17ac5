package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// Witness is the witness of a former cluster.
type Witness struct {
	// Cluster is the ID of that cluster. Setting is nil if it had no witness.
	Cluster uint64
	Setting *store.WitnessSetting
}

// Fencing keeps the members of the former cluster, if they return, from forming a quorum with its
// witness and from writing to its archive. A nil Fencing does nothing.
type Fencing struct {
	// Archive is nil if there is none.
	Archive archive.Store
	// By identifies the recovery in the witness's record. It must be the same when the recovery is
	// repeated, and on all members that it creates.
	By group.MemberID
	// Exclusive fails the job with witnessctl.ErrFenced if another recovery was first.
	Exclusive bool
	// AllowUnfenced turns a failure into a warning. The witness or the archive may have been lost
	// with the members.
	AllowUnfenced bool
	// Provider accesses the witnesses. The caller passes it so that this package does not link S3.
	Provider witnessctl.Provider
	// WitnessPath is the member's --witness, which is an alternative path to the record.
	// It is also the location for the snapshot of a logical cluster, which names none.
	WitnessPath string

	// Witnesses lists the witnesses to fence, and WitnessFenced is set once none of them votes.
	Witnesses     []Witness
	WitnessFenced bool
}

// AddWitness adds to f.Witnesses.
func (f *Fencing) AddWitness(all ...Witness) {
	for _, w := range all {
		if s := w.Setting; f != nil && s != nil && s.ID != 0 && s.Location == "" {
			w.Setting = &store.WitnessSetting{ID: s.ID, Location: f.WitnessPath}
		}
		if f != nil && w.Setting != nil && !slices.ContainsFunc(f.Witnesses, func(o Witness) bool {
			return *o.Setting == *w.Setting
		}) {
			f.Witnesses = append(f.Witnesses, w)
		}
	}
}

func (w Witness) describe() string { return "the witness at " + w.Setting.Location }

func (f *Fencing) describeArchive() string { return "the archive at " + f.Archive.String() }

func (f *Fencing) describe() (fences []string) {
	if f == nil {
		return nil
	}
	for _, w := range f.Witnesses {
		if w.Setting.ID != 0 {
			if fence := w.describe(); !slices.Contains(fences, fence) {
				fences = append(fences, fence)
			}
		}
	}
	if f.Archive != nil {
		fences = append(fences, f.describeArchive())
	}
	return fences
}

// LoadArchive returns the catalog of f.Archive. If that is unreadable and f.AllowUnfenced is set,
// it returns nil, adds a warning to the plan, and gives up the archive's fence.
func (f *Fencing) LoadArchive(ctx context.Context, p *restoreplan.Plan) (*archive.Catalog, error) {
	c, err := archive.Load(ctx, f.Archive)
	if err == nil || ctx.Err() != nil {
		return c, err
	}
	return nil, f.archiveFailed(p, err)
}

// checkRevision rejects a next revision that the former cluster has reached, because a fence in the
// archive stops only writers with a lower one. highest is Job.Archived.
func (f *Fencing) checkRevision(ctx context.Context, p *restoreplan.Plan, highest int64) error {
	if f == nil || f.Archive == nil {
		return nil
	}
	c, err := f.LoadArchive(ctx, p)
	if c == nil {
		return err
	}
	s := p.Stores[0]
	highest = max(highest, new(Archive).locate(c).Highest.Revision)
	if s.NextRevision > highest {
		return nil
	}
	next, err := Revisions{}.next(s.Revision, highest)
	return cmp.Or(err, usage.Errorf("the archive has reached revision %d, so a cluster that "+
		"resumes at %d cannot fence it: pass --bump-revision %d or, if the other members have "+
		"already been restored and started, omit --fence", highest, s.NextRevision,
		next-s.Revision))
}

func (f *Fencing) fenceWitnesses(ctx context.Context, p *restoreplan.Plan) error {
	if f == nil {
		return nil
	}
	if f.Provider == nil && len(f.Witnesses) > 0 {
		return errors.New("cannot fence the witness: the job has no witness provider")
	}
	fenced, failed := false, false
	for _, w := range f.Witnesses {
		err := witnessctl.Fence(ctx, f.Provider, w.Cluster, witnessctl.Setting(*w.Setting),
			f.WitnessPath, f.By)
		mayVote := err != nil && !isOnlyFenced(err)
		switch {
		case f.Exclusive && errors.Is(err, witnessctl.ErrFenced):
			return err
		case mayVote && !f.AllowUnfenced:
			return fmt.Errorf("%s. %s", textutil.OneLine(err.Error()), UnfencedRemedy)
		case err != nil:
			p.Warn("%s", textutil.OneLine(err.Error()))
			dropFence(p, w.describe())
		}
		fenced = fenced || w.Setting.ID != 0
		failed = failed || mayVote
	}
	f.WitnessFenced = fenced && !failed
	return nil
}

// isOnlyFenced reports whether an earlier recovery has fenced every witness for which
// witnessctl.Fence has returned err. None of them votes then.
func isOnlyFenced(err error) bool {
	all := []error{err}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		all = joined.Unwrap()
	}
	return !slices.ContainsFunc(all, func(err error) bool {
		return !errors.Is(err, witnessctl.ErrFenced)
	})
}

// UnfencedRemedy ends the error of a recovery that cannot fence the former cluster.
const UnfencedRemedy = "Make it writable from this machine, and run the command again. If it is " +
	"lost, keep the former members down, and pass --allow-unfenced"

func (f *Fencing) fenceArchive(ctx context.Context, p *restoreplan.Plan) error {
	if f == nil || f.Archive == nil {
		return nil
	}
	err := archive.Fence(ctx, f.Archive, uint64(p.Stores[0].NextRevision))
	if err == nil {
		return nil
	}
	return f.archiveFailed(p, err)
}

// archiveFailed returns the error for an archive that cannot be fenced, unless that is allowed.
func (f *Fencing) archiveFailed(p *restoreplan.Plan, err error) error {
	failure := fmt.Sprintf("failed to fence the archive (%s)", textutil.OneLine(err.Error()))
	if !f.AllowUnfenced {
		return fmt.Errorf("%s. %s", failure, UnfencedRemedy)
	}
	p.Warn("%s: keep the former members down", failure)
	dropFence(p, f.describeArchive())
	f.Archive = nil // a later attempt could succeed without the checks that were skipped
	return nil
}

func dropFence(p *restoreplan.Plan, failed string) {
	p.Fences = slices.DeleteFunc(p.Fences, func(fence string) bool { return fence == failed })
}
