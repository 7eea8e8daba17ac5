package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

const (
	exportPath = dataPath + "export"
	planPath   = dataPath + "plan"

	// The console handles only small subtrees, one at a time, because they use the member's memory.
	maxSubtreeBytes     = 2 << 20
	maxSubtreeFileBytes = 4 << 20
	// maxSubtreeSeparators bounds the number of nodes that parsing a file can allocate.
	maxSubtreeSeparators = 150_000
	// A plan describes at most maxPreviewChanges changes, with values up to maxPreviewValueBytes.
	maxPreviewChanges    = 200
	maxPreviewValueBytes = 16 << 10
	maxInlineValueBytes  = 100
	// subtreeReadTimeout limits the upload of a file.
	subtreeReadTimeout = 30 * time.Second
)

// errBadSubtreeRequest is wrapped by errors in the parameters or the body of a request.
var errBadSubtreeRequest = errors.New("cannot read the request")

// withSubtreeSlot runs serve while no other subtree request is running.
func (h *handler) withSubtreeSlot(serve http.HandlerFunc) http.Handler {
	return rest.WithCaller(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := h.member.Auth.RequireUser(r.Context()); err != nil {
			rest.Fail(w, err)
			return
		}
		select {
		case h.subtreeSlot <- struct{}{}:
			defer func() { <-h.subtreeSlot }()
		case <-r.Context().Done():
			return
		}
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(subtreeReadTimeout))
		// The body has the file in base64, and the prefixes.
		r.Body = http.MaxBytesReader(w, r.Body, maxSubtreeFileBytes*4/3+1<<20)
		serve(w, r)
	}))
}

// subtreeHandler is like withSubtreeSlot, and writes the result of serve.
func (h *handler) subtreeHandler(serve func(*http.Request) (any, error)) http.Handler {
	return h.withSubtreeSlot(func(w http.ResponseWriter, r *http.Request) {
		out, err := serve(r)
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout))
		if err != nil {
			failSubtree(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		_ = terminal.PrintJSON(w, out)
	})
}

func failSubtree(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, keys.ErrArchiveRead):
		fail(w, http.StatusServiceUnavailable, "unreadable", err.Error())
	case errors.Is(err, subtree.ErrTooLarge), errors.As(err, new(*http.MaxBytesError)):
		fail(w, http.StatusRequestEntityTooLarge, "too_large",
			fmt.Sprintf("too much data for the console, which handles %d MiB of keys, or %d MiB "+
				"in a revert: use the kvorum command", maxSubtreeBytes>>20, maxRevertBytes>>20))
	case errors.Is(err, subtree.ErrNoRoom):
		fail(w, http.StatusInsufficientStorage, "quota_exceeded", err.Error())
	case disk.IsInsufficient(err):
		fail(w, http.StatusInsufficientStorage, "quota_exceeded", "the member lacks the disk space "+
			"to save the plan, so nothing was written: use the kvorum command")
	case errors.Is(err, subtree.ErrExists), errors.Is(err, subtree.ErrLeased),
		errors.Is(err, subtree.ErrConflict), errors.Is(err, subtree.ErrOtherCluster),
		errors.Is(err, subtree.ErrBadPlan):
		fail(w, http.StatusConflict, "conflict", err.Error())
	case errors.Is(err, keys.ErrNoHistory), errors.Is(err, subtree.ErrCannotUndo):
		fail(w, http.StatusGone, "no_history", err.Error())
	case errors.Is(err, subtree.ErrInvalid), errors.Is(err, subtree.ErrEmpty),
		errors.Is(err, errBadSubtreeRequest), errors.As(err, new(*subtree.SyntaxError)),
		errors.As(err, new(*subtree.FormatError)):
		fail(w, http.StatusBadRequest, "bad_request", err.Error())
	default:
		failAction(w, err)
	}
}

func (h *handler) subtrees() subtree.Source {
	return subtree.Source{
		KV: h.member.Keys, AuthEnabled: h.member.Local.AuthEnabled, MaxBytes: maxSubtreeBytes,
		Past: h.member.Keys, Leases: h.member.Leases,
		Accounts: struct {
			AccountService
			KeyService
		}{h.member.Accounts, h.member.Keys},
		Limits: subtree.Limits{
			TxnOps: h.member.Local.MaxTxnOps(), RequestBytes: h.member.Local.MaxRequestBytes(),
		},
	}
}

// export is the response of exportPath.
type export struct {
	Revision int64  `json:"revision"`
	Keys     int    `json:"keys"`
	Leased   int    `json:"omitted_leased"`
	File     string `json:"file"`
}

func (h *handler) export(r *http.Request) (any, error) {
	q := r.URL.Query()
	format, err := parseFormat(q.Get("format"))
	if err != nil {
		return nil, err
	}
	found, err := h.subtrees().Export(r.Context(), q.Get("prefix"), subtree.Moment{},
		isOn(q.Get("leased")))
	if err != nil {
		return nil, err
	}
	var text bytes.Buffer
	err = found.Write(&text, subtree.FileOptions{Format: format})
	return export{found.Revision, len(found.Entries), found.Leased, text.String()}, err
}

func parseFormat(name string) (subtree.Format, error) {
	format, err := subtree.ParseFormat(name)
	if err != nil {
		return "", fmt.Errorf("%w: format=%s: %w", errBadSubtreeRequest, name, err)
	}
	return format, nil
}

// planRequest is the body of a request to planPath.
type planRequest struct {
	// Operation is import, copy or rename.
	Operation string
	// To is the destination prefix. For an import, it defaults to the prefix in File.
	From, To, File []byte
	// Format is that of File. If it is empty, the file's Name and content decide.
	Format, Name     string
	Prune, Overwrite bool
	KeepLeases       bool `json:"keep_leases"`
}

// plan is the response of planPath. Planning writes nothing: the page sends the transactions to the
// JSON gateway, so that they are authorized and attributed like any other write.
type plan struct {
	Created      int               `json:"created"`
	Updated      int               `json:"updated"`
	Deleted      int               `json:"deleted"`
	Unchanged    int               `json:"unchanged"`
	Leased       int               `json:"omitted_leased"`
	Warning      string            `json:"warning,omitempty"`
	Changes      []plannedChange   `json:"changes"`
	Transactions []planTransaction `json:"transactions"`
}

type plannedChange struct {
	Action subtree.Action `json:"action"`
	Key    []byte         `json:"key"`
	From   []byte         `json:"from,omitempty"`
	// Old and New are set for an update if both values are short texts.
	Old *string `json:"old,omitempty"`
	New *string `json:"new,omitempty"`
	// Value is the value that is created or deleted, unless it exceeds maxInlineValueBytes.
	Value []byte `json:"value,omitempty"`
}

type planTransaction struct {
	Changes int             `json:"changes"`
	Request json.RawMessage `json:"request"`
}

func (h *handler) plan(r *http.Request) (any, error) {
	var req planRequest
	decoder := json.NewDecoder(r.Body)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&req); err != nil {
		return nil, fmt.Errorf("%w: %w", errBadSubtreeRequest, err)
	}
	p, err := h.makePlan(r.Context(), req)
	if err != nil {
		return nil, err
	}
	out := plan{
		Created: p.Count(subtree.Create), Updated: p.Count(subtree.Update),
		Deleted: p.Count(subtree.Delete), Unchanged: p.Unchanged, Leased: p.Leased,
		Changes:      list(p.Changes[:min(len(p.Changes), maxPreviewChanges)], plannedChangeOf),
		Transactions: []planTransaction{}, Warning: p.Warning,
	}
	schedule, err := h.subtrees().Check(r.Context(), p)
	if err != nil {
		return nil, err
	}
	err = h.subtrees().EachBatch(r.Context(), p, schedule, func(b subtree.Batch) error {
		request, err := protojson.Marshal(b.Txn())
		out.Transactions = append(out.Transactions, planTransaction{len(b), request})
		return err
	})
	return out, err
}

func (h *handler) makePlan(ctx context.Context, req planRequest) (*subtree.Plan, error) {
	if req.Operation == "copy" || req.Operation == "rename" {
		return h.subtrees().PlanCopy(ctx, subtree.CopyOptions{
			From: string(req.From), To: string(req.To), Rename: req.Operation == "rename",
			Overwrite: req.Overwrite, KeepLeases: req.KeepLeases,
		})
	}
	if req.Operation != "import" {
		return nil, fmt.Errorf("%w: operation must be import, copy or rename", errBadSubtreeRequest)
	}
	separators := 0
	for _, c := range []byte(":,-?[{=") {
		separators += bytes.Count(req.File, []byte{c})
	}
	if len(req.File) > maxSubtreeFileBytes || separators > maxSubtreeSeparators {
		return nil, subtree.ErrTooLarge
	}
	format, err := parseFormat(req.Format)
	if err != nil {
		return nil, err
	}
	file, err := subtree.Parse(req.File, subtree.FileOptions{Format: format, Name: req.Name})
	if err == nil && len(req.To) > 0 {
		err = file.SetPrefix(string(req.To))
	}
	if err != nil {
		return nil, err
	}
	return h.subtrees().PlanImport(ctx, file, req.Prune)
}

func plannedChangeOf(c subtree.Change) plannedChange {
	out := plannedChange{Action: c.Action, Key: []byte(c.Key), From: c.From.GetKey()}
	isShown := func(b []byte) bool { return len(b) <= maxPreviewValueBytes && subtree.IsText(b) }
	if c.Action == subtree.Update && isShown(c.Old.Value) && isShown(c.Value) {
		out.Old, out.New = new(string(c.Old.Value)), new(string(c.Value))
	}
	value := c.Value
	if c.Action == subtree.Delete {
		value = c.Old.Value
	}
	if c.Action != subtree.Update && c.From == nil && len(value) <= maxInlineValueBytes {
		out.Value = value
	}
	return out
}
