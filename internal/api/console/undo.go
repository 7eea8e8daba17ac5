package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"net/http"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	undoPath = dataPath + "undo"
	// maxRevertBytes limits the changes of a revert, which are held in memory. The return to a
	// moment has no limit, because its plan goes to a file in parts.
	maxRevertBytes = 32 << 20
	// maxNamedSkips limits the skipped keys that a result names for each reason.
	maxNamedSkips = 10
	// undoProgressInterval is the minimum time between two lines of progress.
	undoProgressInterval = 200 * time.Millisecond
)

// undoRequest is the body of a request to undoPath. Its fields are those of subtree.UndoOptions.
type undoRequest struct {
	Prefix        []byte
	Revision      int64
	Time          time.Time
	Revert        string
	Seen          int64
	IncludeLeased bool `json:"include_leased"`
	SelectsKeys   bool `json:"selects_keys"`
	// Resume selects the rest of an unfinished undo, instead of the fields above.
	Resume string
	// Apply writes the changes that a preview at revision Seen has shown, or those of Resume.
	Apply bool
	// Discard deletes the undo in Resume.
	Discard bool
}

// undoResult describes the changes of a preview, or those that were applied.
type undoResult struct {
	// Revision is the one to pass as Seen. PastRevision is that of the moment.
	Revision     int64                  `json:"revision"`
	PastRevision int64                  `json:"past_revision,omitempty"`
	Counts       map[subtree.Action]int `json:"counts"`
	Skipped      map[subtree.Reason]int `json:"skipped"`
	// SkippedKeys names the first of the skipped keys.
	SkippedKeys  map[subtree.Reason][][]byte `json:"skipped_keys"`
	Transactions int                         `json:"transactions"`
	Changes      []plannedChange             `json:"changes"`
	// Compacts is set if the member compacts the history to make room for the changes.
	Compacts bool `json:"compacts,omitempty"`
	// Warning is that of the plan.
	Warning string `json:"warning,omitempty"`
	// Applied is the number of changes that are known to be written, in the revisions Revert.
	Applied int    `json:"applied"`
	Revert  string `json:"revert,omitempty"`
	// Error is why the undo has stopped after its response had begun. If Unknown is set, one more
	// transaction may have been applied.
	Error   string `json:"error,omitempty"`
	Unknown bool   `json:"unknown,omitempty"`
	// Resume identifies the undo if it is unfinished.
	Resume string `json:"resume,omitempty"`
	// Kubernetes is set with the Error of an undo that could damage Kubernetes.
	Kubernetes *kubernetesAdvice `json:"kubernetes,omitempty"`
}

// kubernetesAdvice has the Commands of a subtree.KubernetesError, and the revisions of its Repair.
type kubernetesAdvice struct {
	Commands []string `json:"commands"`
	Direct   string   `json:"direct,omitempty"`
}

func (r *undoResult) skip(key string, reason subtree.Reason) {
	r.Skipped[reason]++
	if r.Skipped[reason] <= maxNamedSkips {
		r.SkippedKeys[reason] = append(r.SkippedKeys[reason], []byte(key))
	}
}

func (r *undoResult) add(changes []subtree.Change, isPreview bool) {
	for _, c := range changes {
		r.Counts[c.Action]++
		if isPreview && len(r.Changes) < maxPreviewChanges {
			r.Changes = append(r.Changes, plannedChangeOf(c))
		}
	}
}

// undoRun is one preview or execution of an undo. Its response has a JSON object on each line: any
// number of {"progress": TEXT}, and then an undoResult.
type undoRun struct {
	*handler
	req    undoRequest
	out    *sender
	source subtree.Source
	result undoResult
}

func (h *handler) serveUndo(w http.ResponseWriter, r *http.Request) {
	req, options, err := h.readUndo(w, r)
	if err != nil {
		failSubtree(w, err)
		return
	}
	u := &undoRun{
		handler: h, req: req,
		out: &sender{w: w, control: http.NewResponseController(w)}, source: h.subtrees(),
		result: undoResult{
			Counts: map[subtree.Action]int{}, Skipped: map[subtree.Reason]int{},
			SkippedKeys: map[subtree.Reason][][]byte{}, Changes: []plannedChange{},
		},
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no")
	err = u.run(r.Context(), options)
	if rejection, ok := errors.AsType[*subtree.KubernetesError](err); ok {
		// The parts that were planned before the rejection are no preview.
		clear(u.result.Counts)
		u.result.Changes, u.result.Error = u.result.Changes[:0], err.Error()
		u.result.Kubernetes = &kubernetesAdvice{
			Commands: rejection.Commands, Direct: rejection.Repair.Revert.String(),
		}
		u.writeLine(u.result)
		return
	}
	if err != nil && u.out.count == 0 && u.result.Resume == "" {
		failSubtree(w, err) // a status is still possible, and tells the page to sign in again
		return
	}
	if err != nil {
		u.result.Error, u.result.Unknown = err.Error(), req.Apply && isOutcomeUnknown(err)
	}
	u.writeLine(u.result)
}

func (h *handler) readUndo(
	w http.ResponseWriter, r *http.Request,
) (req undoRequest, o subtree.UndoOptions, err error) {
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields()
	err = decoder.Decode(&req)
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // it would cancel a long undo
	if err == nil && req.Revert != "" {
		err = o.Revert.Set(req.Revert)
	}
	if err == nil && req.Apply && req.Seen == 0 && req.Resume == "" {
		err = errors.New("apply requires seen, the revision of a preview")
	}
	if err == nil && req.Discard && (req.Resume == "" || req.Apply) {
		err = errors.New("discard requires resume, and excludes apply")
	}
	if err != nil {
		return req, o, fmt.Errorf("%w: %w", errBadSubtreeRequest, err)
	}
	if (req.Apply || req.Discard) && h.cfg.ReadOnly {
		return req, o, errReadOnly
	}
	o.Prefixes = []string{string(req.Prefix)}
	o.To = subtree.Moment{Revision: req.Revision, Time: req.Time}
	o.Seen, o.IncludeLeased, o.SelectsKeys = req.Seen, req.IncludeLeased, req.SelectsKeys
	return req, o, nil
}

func (u *undoRun) run(ctx context.Context, o subtree.UndoOptions) error {
	u.out.wrote = time.Now() // a quick undo needs no progress
	u.source.MaxBytes = maxRevertBytes
	u.source.ArchiveProgress = func(doneBytes, _ int64) {
		u.progress("Reading the archive: " + terminal.Size(doneBytes))
	}
	u.source.Progress = func(done, _ int64) {
		u.progress(fmt.Sprintf("%d keys compared", done))
	}
	switch {
	case u.req.Discard:
		return u.discardPlan(ctx, u.req.Resume)
	case u.req.Resume != "":
		return u.resume(ctx)
	}
	return u.begin(ctx, o)
}

// begin saves and checks the whole plan before it writes the first key.
func (u *undoRun) begin(ctx context.Context, o subtree.UndoOptions) error {
	// This also keeps a caller who may not read the prefix from creating a file.
	cluster, err := u.source.Header(ctx, o.Prefixes[0])
	if err == nil && u.req.Apply {
		err = u.checkPlanLimit(ctx)
	}
	if err != nil {
		return err
	}
	file, err := u.member.Plans.createDraft()
	if err != nil {
		return err
	}
	defer func() {
		if file.name == draftName {
			_ = file.remove() // otherwise the next draft replaces it
		}
	}()
	saved, err := subtree.CreatePlan(file, subtree.PlanHeader{
		Operation: "undo", ClusterID: cluster.ClusterId, Revision: o.Seen,
		Prefixes: [][]byte{[]byte(o.Prefixes[0])}, SelectsKeys: o.SelectsKeys,
		Limits: u.source.Limits,
	})
	if err != nil {
		return err
	}
	plan, err := u.source.PlanUndoInParts(ctx, o, func(part *subtree.Plan) error {
		u.result.add(part.Changes, !u.req.Apply)
		for _, k := range part.Skipped {
			if k.Reason != subtree.ChangedLater { // saved reports those
				u.result.skip(k.Key, k.Reason)
			}
		}
		return saved.Add(part)
	})
	if err != nil {
		return err
	}
	u.result.Revision, u.result.PastRevision = plan.Revision, plan.PastRevision
	u.result.Warning = plan.Warning
	if err := saved.Seal(); err != nil {
		return err
	}
	err = u.finish(ctx, file, saved)
	if errors.Is(err, subtree.ErrNoRoom) {
		return fmt.Errorf("%w; do not compact the history yet, because it holds the values to "+
			"restore: \"kvorum undo\" saves them", err)
	}
	return err
}

func (u *undoRun) resume(ctx context.Context) error {
	file, err := u.openPlan(ctx, u.req.Resume)
	if err != nil {
		return err
	}
	defer file.close()
	saved, err := subtree.OpenPlan(file)
	if err == nil {
		err = saved.CheckCluster(ctx, u.source)
	}
	if err != nil {
		return err
	}
	u.result.Revision = saved.Revision
	err = u.source.EachBatch(ctx, saved.Remaining(u.source), subtree.Schedule{},
		func(b subtree.Batch) error {
			u.result.add(b, !u.req.Apply)
			u.progress("Comparing the keys")
			return nil
		})
	if err != nil {
		return err
	}
	return u.finish(ctx, file, saved)
}

// finish checks the rest of a plan, and applies it unless this is a preview.
func (u *undoRun) finish(ctx context.Context, file *planFile, saved *subtree.SavedPlan) error {
	defer file.close()
	defer func() {
		for _, k := range saved.Skipped() {
			u.result.skip(k.Key, k.Reason)
		}
	}()
	changes, checker := saved.Remaining(u.source), u.source
	checker.Progress = func(done, _ int64) { u.progress(fmt.Sprintf("%d keys checked", done)) }
	schedule, err := checker.Check(ctx, changes)
	u.result.Transactions, u.result.Compacts = schedule.Transactions, schedule.Compacts
	if err != nil || !u.req.Apply {
		return err
	}
	if file.name == draftName {
		if err := file.keep(); err != nil {
			return err
		}
	}
	a := subtree.Applier{
		Source: u.source, Execute: u.execute, SkipConflicts: true, Saved: saved,
		Progress: func(applied int) { u.progress(fmt.Sprintf("%d keys changed", applied)) },
	}
	err = a.Apply(ctx, changes, schedule)
	u.result.Applied = a.Applied
	// Without all revisions, the revert would take back only a part.
	if !saved.Unrecorded && (u.req.Resume == "" || len(a.Unneeded) == 0) {
		prefixes := []string{string(saved.Prefixes[0])}
		u.result.Revert = u.source.Shorten(ctx, prefixes, saved.Revisions).String()
	}
	if err == nil {
		err = file.remove()
	}
	if err != nil {
		u.result.Resume = file.id()
	}
	return err
}

func (u *undoRun) progress(text string) {
	if time.Since(u.out.wrote) >= undoProgressInterval {
		u.writeLine(map[string]string{"progress": text})
	}
}

// writeLine ignores errors, because a lost connection also cancels the request.
func (u *undoRun) writeLine(line any) {
	u.out.count++
	_ = u.out.write(func() error { return terminal.PrintJSON(u.out.w, line) })
}

// execute implements subtree.Applier.Execute.
func (u *undoRun) execute(ctx context.Context, txn *pb.TxnRequest) (*pb.TxnResponse, error) {
	resp, err := u.member.Keys.Txn(ctx, txn)
	if errors.Is(err, lease.ErrNotFound) {
		err = rpctypes.ErrGRPCLeaseNotFound
	}
	return resp, err
}
