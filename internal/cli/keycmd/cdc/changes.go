package cdc

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Flags selects the changes to deliver and their destination.
type Flags struct {
	// To is a file path, a URL, or Stdout.
	To string
	// From is the first revision to deliver if no position is stored yet. 0 selects the next
	// revision.
	From int64
	// HasFrom is set if From was given explicitly, even as 0.
	HasFrom bool
	// Name identifies the stored position. If it is empty, a name is derived from To.
	Name string
	// Prefix restricts the feed to keys with this prefix.
	Prefix string
	// Progress is the interval between progress lines.
	Progress time.Duration
	// Batch is the maximum number of revisions in one batch.
	Batch int
	// MaxPostBytes is a strict limit on the size of a request body; 0 for the default.
	MaxPostBytes int
	// Headers are additional request headers, as "Name: value". HeaderFile names a file
	// with more of them.
	Headers    []string
	HeaderFile string
	// Archive is the location of the cluster's archive, or "" if there is none. ArchiveKey is the
	// file that contains its encryption key.
	Archive, ArchiveKey string
	// OpenArchive is nil in a program that cannot read archives, which then lacks those flags.
	OpenArchive func(location, keyFile string) (Archive, error)
}

// Add registers the flags.
func (f *Flags) Add(flags *pflag.FlagSet) {
	flags.StringVar(&f.To, "to", "",
		"destination of the changes: a file, a URL that receives POST requests, or - for "+
			"standard output")
	flags.Int64Var(&f.From, "rev", 0,
		"first revision to deliver if no position is stored yet (0: the next change; 1: all "+
			"available history); a new feed to a file or URL requires --rev or --name")
	flags.StringVar(&f.Name, "name", "",
		"name under which the cluster stores the position, so that delivery can resume on any "+
			"machine (by default the URL with its query hashed; a file resumes at its end)")
	flags.StringVar(&f.Prefix, "prefix", "", "deliver only changes to keys with this prefix")
	flags.DurationVar(&f.Progress, "progress", 5*time.Second,
		"interval between progress lines, "+
			"which report the revision up to which all changes were sent")
	flags.IntVar(&f.Batch, "batch", maxDeliveryChunks,
		"maximum number of revisions in one POST request")
	flags.IntVar(&f.MaxPostBytes, "max-post-bytes", 0,
		"maximum size of a POST body, even if that splits a revision; a single line is never "+
			"split (0: 1 MiB, but a larger revision is sent whole unless the response is 413)")
	flags.StringArrayVar(&f.Headers, "header", nil,
		"additional HTTP header as 'Name: value'; repeatable; use --header-file for secrets")
	flags.StringVar(&f.HeaderFile, "header-file", "",
		"file with one 'Name: value' HTTP header per line, read before every request")
	flagcheck.MarkPath(flags, "header-file")
	if f.OpenArchive != nil {
		f.addArchive(flags)
	}
}

func (f *Flags) check() error {
	switch {
	case f.To == "":
		return usage.Errorf("no destination specified: use --to FILE, --to http://HOST/PATH, or " +
			"--to - for standard output")
	case f.From < 0:
		return usage.Errorf("--rev %d: must not be negative", f.From)
	case f.Progress < 100*time.Millisecond:
		return usage.Errorf("--progress %v: must be at least 100ms", f.Progress)
	case f.Batch < 1 || f.Batch > maxDeliveryChunks:
		return usage.Errorf("--batch %d: expected 1 to %d", f.Batch, maxDeliveryChunks)
	case f.MaxPostBytes < 0 || f.MaxPostBytes > maxDeliveryBytes:
		return usage.Errorf("--max-post-bytes %d: expected 0 to %d", f.MaxPostBytes,
			maxDeliveryBytes)
	}
	u, err := parseURL(f.To)
	if err != nil {
		return err
	}
	if u == nil && (len(f.Headers) > 0 || f.HeaderFile != "" || f.MaxPostBytes > 0) {
		return usage.Errorf("--header, --header-file and --max-post-bytes require a URL in --to")
	}
	if _, err := f.headers().load(); err != nil {
		return &usage.Error{Err: err}
	}
	return nil
}

// delivery holds the state of one call of Run.
type delivery struct {
	Flags
	client  *client.Client
	timeout time.Duration
	out     io.Writer
	errOut  io.Writer
	archive Archive // nil if there is no archive
	// stopping is closed when the context of Run is canceled.
	stopping <-chan struct{}

	showMu sync.Mutex // guards shown, which both goroutines write to
	shown  *terminal.Progress

	target     target
	checkpoint *checkpoint // nil if the feed has no name
	source     *source

	progress progress
	// unconfirmed is the last batch that a pipe's reader has read, but may not have
	// processed yet. See stream.
	unconfirmed chunk
}

// Run delivers changes until ctx is canceled, and then returns nil. requestTimeout limits each
// request to the cluster. If the destination is Stdout, lines are written to out. Diagnostics are
// written to errOut.
func (f Flags) Run(
	ctx context.Context, c *client.Client, requestTimeout time.Duration, out, errOut io.Writer,
) error {
	if err := f.check(); err != nil {
		return err
	}
	past, err := f.openArchive()
	if err != nil {
		return err
	}
	d := &delivery{
		Flags: f, client: c, timeout: requestTimeout, out: out, errOut: errOut, archive: past,
		shown: terminal.NewProgress(errOut), stopping: ctx.Done(),
	}
	defer d.clear()
	for restarted := false; ; restarted = true {
		err := d.runSession(ctx)
		if errors.Is(err, errReplaced) {
			d.progress.resync = replacedReason
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, session.ErrLost), errors.Is(err, session.ErrDeleted),
			errors.Is(err, errReplaced), errors.Is(err, errFileChanged),
			(restarted || d.progress.started) && isRetryable(err):
			d.note("%v; restarting the change feed", err)
		default:
			return err
		}
		if !wait.For(ctx, retryDelay) {
			return nil
		}
	}
}

func (d *delivery) note(format string, args ...any) {
	d.showMu.Lock()
	defer d.showMu.Unlock()
	d.shown.End()
	fmt.Fprintln(d.errOut, progname.Name()+": "+textutil.OneLine(fmt.Sprintf(format, args...)))
}

// clear erases the progress line printed by show.
func (d *delivery) clear() {
	d.showMu.Lock()
	defer d.showMu.Unlock()
	d.shown.End()
}

func (d *delivery) show(format string, args ...any) {
	d.showMu.Lock()
	defer d.showMu.Unlock()
	d.shown.Show(format, args...)
}

// names returns the name of the feed's lock, and whether the cluster stores the feed's position.
func (d *delivery) names() (name string, persistent bool, err error) {
	u, err := parseURL(d.To)
	switch {
	case err != nil || d.Name != "" || d.To == Stdout:
		return d.Name, d.Name != "", err
	case u != nil:
		bare := *u
		bare.User = nil // the user info and the query may contain secrets
		if u.RawQuery != "" {
			bare.RawQuery = fmt.Sprintf("%.6x", sha256.Sum256([]byte(u.RawQuery)))
		}
		return bare.String(), true, nil
	}
	path, err := filepath.Abs(d.To)
	return "file " + hostname() + ":" + path, false, err
}

// legacyKey returns the key under which earlier releases stored the position of a URL with a query.
// That key contains the unhashed query. legacyKey returns nil if it equals the current key.
func (d *delivery) legacyKey() []byte {
	u, err := parseURL(d.To)
	if err != nil || u == nil || d.Name != "" || u.RawQuery == "" {
		return nil
	}
	u.User = nil
	return []byte(keyOf(u.String(), "position"))
}

func hostname() string {
	name, err := os.Hostname()
	if err != nil {
		return "unknown host"
	}
	return name
}

// runSession acquires the feed's lock, if the feed has a name, and delivers changes while it holds
// the lock.
func (d *delivery) runSession(ctx context.Context) (err error) {
	name, persistent, err := d.names()
	if err != nil {
		return err
	}
	d.checkpoint, d.unconfirmed = nil, chunk{}
	if name != "" {
		owner := fmt.Sprintf("process %d on %s", os.Getpid(), hostname())
		d.checkpoint, err = acquireCheckpoint(ctx, d.client, name, owner, d.timeout,
			func(holder string) {
				d.note("%s is already delivering the feed %s; waiting until it exits or is "+
					"unresponsive for %v; to run a separate feed that starts at --rev, set --name",
					holder, name, lockTTL)
			})
		if err != nil {
			return err
		}
		d.checkpoint.legacyKey = d.legacyKey()
		defer func() { err = errors.Join(err, d.checkpoint.release()) }()
		var cancel context.CancelFunc
		ctx, cancel = d.checkpoint.session.With(ctx)
		defer cancel()
	}
	if d.target, err = d.open(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.target.Close()) }()
	switch t := d.target.(type) {
	case *rotatingFile:
		persistent = true // the file may be rotated away while this process is not running
	case *stream:
		t.lockstep = persistent && t.isPipe()
	}
	if err := d.begin(ctx, name, persistent); err != nil {
		return err
	}
	return d.run(ctx)
}

func (d *delivery) open(ctx context.Context) (target, error) {
	u, err := parseURL(d.To)
	switch {
	case err != nil:
		return nil, err
	case d.To == Stdout:
		return d.newStream(d.out), nil
	case u != nil:
		p := newPost(u, d.Flags, d.note)
		if p.name, _, err = d.names(); err != nil {
			return nil, err
		}
		if d.checkpoint != nil {
			p.token = d.checkpoint.lock.Token
		}
		return p, nil
	}
	if info, err := os.Stat(d.To); err == nil && !info.Mode().IsRegular() {
		return d.openStream(ctx)
	}
	f, err := openFile(d.To)
	return &rotatingFile{file: f, firstLine: d.positionLine, note: d.note}, err
}

// run delivers what the source reads until either side fails or ctx is canceled, and returns the
// cause.
func (d *delivery) run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var reading sync.WaitGroup
	reading.Go(func() { cancel(d.source.run(ctx)) })
	cancel(d.deliver(ctx))
	reading.Wait()
	err := context.Cause(ctx)
	if d.checkpoint.due().IsZero() || errors.Is(err, session.ErrLost) ||
		errors.Is(err, errReplaced) {
		return err
	}
	return errors.Join(err, d.checkpoint.save(context.WithoutCancel(ctx)))
}

// checkInterval is how often an idle target is checked. It is also the timeout of the last check
// before exit.
const checkInterval = time.Second

// saveNoteInterval limits the reports of a failure to save the position, such as a full quota.
const saveNoteInterval = time.Minute

// deliver passes the backlog to the target, and saves the position when it is due.
func (d *delivery) deliver(ctx context.Context) error {
	save := time.NewTimer(0)
	defer save.Stop()
	check := time.Tick(checkInterval)
	var noted time.Time // when a failure to save was last reported
	for sizeBytes := int64(0); ; {
		p, ok := d.source.out.take(d.Batch)
		if ok {
			if err := d.send(ctx, p); err != nil {
				return err
			}
			sizeBytes += int64(len(p.lines))
			d.show("%s delivered, up to revision %d", terminal.Size(sizeBytes), d.progress.sent)
		}
		if due := d.checkpoint.due(); !due.IsZero() {
			save.Reset(time.Until(due))
			if !time.Now().Before(due) {
				err := d.checkpoint.save(ctx)
				if err != nil && !isRetryable(err) {
					return err
				}
				if err != nil && ctx.Err() == nil && time.Since(noted) >= saveNoteInterval {
					noted = time.Now()
					d.note("%v; retrying (a restart would repeat the changes after revision %d)",
						err, d.checkpoint.saved)
				}
			}
		}
		if ok && ctx.Err() == nil {
			continue
		}
		select {
		case <-d.source.out.nonEmpty:
		case <-save.C:
		case <-check:
			if err := d.checkTarget(ctx); err != nil {
				return err
			}
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkInterval)
			_ = d.checkTarget(last) // an unconfirmed batch is sent again after a restart
			cancel()
			return ctx.Err()
		}
	}
}

// send delivers one batch and records what the consumer has acknowledged.
func (d *delivery) send(ctx context.Context, p chunk) error {
	d.progress.sending(p)
	if p.resync != "" { // the consumer discards its data, so archived changes no longer suffice
		d.progress.resync, d.unconfirmed = p.resync, chunk{}
		if err := d.checkpoint.beginResync(ctx, p.resync); err != nil && !isRetryable(err) {
			return err
		}
	}
	if err := d.target.deliver(ctx, p.lines); err != nil {
		return err
	}
	d.acknowledge(d.unconfirmed)
	d.unconfirmed = chunk{}
	if s, ok := d.target.(*stream); ok && s.lockstep && p.changes {
		d.unconfirmed = chunk{done: p.done, changes: true}
	} else {
		d.acknowledge(p)
	}
	return nil
}

func (d *delivery) acknowledge(p chunk) {
	d.checkpoint.acknowledged(p)
	if p.done > 0 {
		d.progress.acknowledged, d.progress.resync = p.done, ""
	}
}

// checkTarget checks an idle target. If a pipe's last batch is unconfirmed, it sends a
// progress line, which confirms the batch when it is read.
func (d *delivery) checkTarget(ctx context.Context) error {
	if err := d.target.check(); err != nil || d.unconfirmed.done == 0 {
		return err
	}
	return d.send(ctx, chunk{lines: d.progressLine(d.unconfirmed.done), done: d.unconfirmed.done})
}
