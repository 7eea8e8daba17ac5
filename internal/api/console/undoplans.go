package console

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

const (
	undoPlansPath = dataPath + "undo-plans"
	planSuffix    = ".plan"
	// draftName is the file of the plan that is being made. The subtree slot guards it.
	draftName = "draft"
	// maxUnfinishedUndos limits the plans that a user without the root role can leave behind. Only
	// those that the user may read count, so that one tenant cannot block another.
	maxUnfinishedUndos = 8
	// smallPlanBytes may come from the disk's reserve, because an undo can also free space.
	smallPlanBytes = 1 << 20
)

var errNoPlan = &rejection{http.StatusNotFound, "not_found", "this member has no such undo: it " +
	"has been finished or discarded, or another member has it"}

// PlanDir is the directory in which a member keeps each undo until it is finished.
type PlanDir struct {
	FS   vfs.FS
	Path string
}

// planFile is the file of a subtree.SavedPlan.
type planFile struct {
	vfs.File
	dir  PlanDir
	name string
	// job is set while the plan is a draft.
	job *disk.Job
}

func (d PlanDir) pathOf(name string) string { return d.FS.PathJoin(d.Path, name) }

// createDraft replaces any draft that a crash has left.
func (d PlanDir) createDraft() (*planFile, error) {
	if err := disk.MakeDir(d.FS, d.Path); err != nil {
		return nil, err
	}
	file, err := d.FS.Create(d.pathOf(draftName), vfs.WriteCategoryUnspecified)
	job := &disk.Job{Check: func(moreBytes, writtenBytes int64) error {
		fs := d.FS
		if writtenBytes+moreBytes > smallPlanBytes {
			fs = disk.BesideWrites(fs, func() int64 { return disk.Unlimited })
		}
		return disk.CheckSpace(fs, d.Path, moreBytes, writtenBytes)
	}}
	return &planFile{file, d, draftName, job}, err
}

// WriteAt implements subtree.PlanFile.
func (f *planFile) WriteAt(b []byte, offset int64) (int, error) {
	if f.job != nil {
		if err := f.job.Grow(len(b)); err != nil {
			return 0, err
		}
	}
	return f.File.WriteAt(b, offset)
}

// keep turns a sealed draft into an unfinished plan.
func (f *planFile) keep() error {
	name := rand.Text() + planSuffix
	f.close() // Windows cannot rename an open file
	if err := disk.Rename(f.dir.FS, f.dir.pathOf(f.name), f.dir.pathOf(name)); err != nil {
		return err
	}
	f.name, f.job = name, nil
	return f.open()
}

func (f *planFile) open() error {
	file, err := f.dir.FS.OpenReadWrite(f.dir.pathOf(f.name), vfs.WriteCategoryUnspecified)
	if err == nil {
		f.File = file
	}
	return err
}

func (f *planFile) close() {
	if f.File != nil {
		_ = f.Close() // only the progress is unsynced, and the plan works without it
	}
	f.File = nil
}

func (f *planFile) remove() error {
	f.close()
	return f.dir.FS.Remove(f.dir.pathOf(f.name))
}

func (f *planFile) id() string { return strings.TrimSuffix(f.name, planSuffix) }

// unfinishedUndo is an element of the response of undoPlansPath.
type unfinishedUndo struct {
	ID     string    `json:"id"`
	Prefix []byte    `json:"prefix"`
	Began  time.Time `json:"began"`
}

// undoPlans lists the unfinished undos that the caller may read.
func (h *handler) undoPlans(q *query) (any, error) {
	plans, err := h.readablePlans(q.r.Context())
	return map[string][]unfinishedUndo{"plans": plans}, err
}

// readablePlans returns the plans whose whole prefix the caller may read, oldest first.
func (h *handler) readablePlans(ctx context.Context) ([]unfinishedUndo, error) {
	// A check of each prefix would fill the audit log with denials.
	allowed, err := h.member.Auth.AllowedKeys(ctx)
	if err != nil {
		return nil, err
	}
	dir, plans := h.member.Plans, []unfinishedUndo{}
	names, err := dir.FS.List(dir.Path)
	if err != nil && !diskerr.IsAbsent(err) {
		return nil, err
	}
	for _, name := range names {
		id, isPlan := strings.CutSuffix(name, planSuffix)
		if !isPlan {
			continue
		}
		header, err := dir.readHeader(name)
		if diskerr.IsAbsent(err) {
			continue // it has just been finished
		}
		// Without a header, the prefix is unknown, so only a reader of all keys sees the plan.
		p := unfinishedUndo{ID: id, Prefix: []byte{}, Began: header.Saved}
		if err == nil && len(header.Prefixes) == 1 {
			p.Prefix = header.Prefixes[0]
		}
		if coversPrefix(allowed.Read, p.Prefix) {
			plans = append(plans, p)
		}
	}
	slices.SortFunc(plans, func(a, b unfinishedUndo) int { return a.Began.Compare(b.Began) })
	return plans, nil
}

// coversPrefix reports whether ranges that do not touch each other include all keys with a prefix.
func coversPrefix(ranges []access.KeyRange, prefix []byte) bool {
	key, end := keyspace.PrefixRange(string(prefix))
	isUnbounded := func(end []byte) bool { return string(end) == "\x00" }
	return slices.ContainsFunc(ranges, func(r access.KeyRange) bool {
		reachesEnd := isUnbounded(r.End) || (!isUnbounded(end) && bytes.Compare(end, r.End) <= 0)
		return bytes.Compare(r.Key, key) <= 0 && reachesEnd
	})
}

func (d PlanDir) readHeader(name string) (subtree.PlanHeader, error) {
	file, err := d.FS.Open(d.pathOf(name))
	if err != nil {
		return subtree.PlanHeader{}, err
	}
	defer file.Close()
	return subtree.ReadPlanHeader(file)
}

// openPlan opens a plan that the caller may read. Only a listed ID becomes part of a path.
func (h *handler) openPlan(ctx context.Context, id string) (*planFile, error) {
	plans, err := h.readablePlans(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(plans, func(p unfinishedUndo) bool { return p.ID == id }) {
		return nil, errNoPlan
	}
	f := &planFile{dir: h.member.Plans, name: id + planSuffix}
	return f, f.open()
}

// checkPlanLimit returns an error if the caller may not begin another undo.
func (h *handler) checkPlanLimit(ctx context.Context) error {
	plans, err := h.readablePlans(ctx)
	if err != nil || len(plans) < maxUnfinishedUndos || h.member.Auth.RequireAdmin(ctx) == nil {
		return err
	}
	return &rejection{http.StatusConflict, "conflict", fmt.Sprintf("%d undos are unfinished: "+
		"finish or discard one of them, such as that of %q", len(plans), plans[0].Prefix)}
}

// discardPlan deletes a plan. That requires permission to write the keys that it has left.
func (h *handler) discardPlan(ctx context.Context, id string) error {
	f, err := h.openPlan(ctx, id)
	if err != nil {
		return err
	}
	defer f.close()
	saved, err := subtree.OpenPlan(f)
	if err == nil {
		source := h.subtrees()
		_, err = source.Check(ctx, saved.Remaining(source))
	}
	mayWrite := err == nil || errors.Is(err, subtree.ErrNoRoom)
	if !mayWrite && h.member.Auth.RequireAdmin(ctx) != nil {
		return err
	}
	return f.remove()
}
