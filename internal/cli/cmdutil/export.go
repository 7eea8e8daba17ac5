package cmdutil

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/osfile"
)

// WriteExport writes text to the file at path, which only its owner may read because values may be
// secrets. If path is "" or "-", it writes to stdout.
func WriteExport(ctx context.Context, stdout io.Writer, path string, text []byte) error {
	return StreamExport(ctx, stdout, path, func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	})
}

// StreamExport is like WriteExport for the output of produce, which it may call twice; see
// osfile.StreamOutput. It returns the errors of produce unchanged, unless a write has caused them.
func StreamExport(
	ctx context.Context, stdout io.Writer, path string, produce func(io.Writer) error,
) (err error) {
	var ownErr error
	write := func(w io.Writer) error {
		observed := &observedWriter{Writer: w}
		err := produce(observed)
		if !observed.failed {
			ownErr = err
		}
		return err
	}
	if IsStdout(path) {
		err = QueueOutput(ctx, stdout, write)
	} else {
		err = osfile.StreamOutput(path, 0o600, write)
	}
	if err != nil && ctx.Err() != nil {
		return errors.New("interrupted; the export was not completed")
	}
	if err != nil && ownErr == nil {
		return fmt.Errorf("failed to write the export: %w", err)
	}
	return ownErr
}

// observedWriter records whether a write has failed.
type observedWriter struct {
	io.Writer
	failed bool
}

func (w *observedWriter) Write(b []byte) (int, error) {
	n, err := w.Writer.Write(b)
	w.failed = w.failed || err != nil
	return n, err
}

// WouldDiscard reports whether WriteExport would replace a file that has other content. An export
// without entries must not do that: its usual cause is a mistyped prefix or the wrong cluster.
func WouldDiscard(path string, text []byte) bool {
	if IsStdout(path) {
		return false
	}
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return false // WriteExport reports an unusable path
	}
	old, err := bounded.ReadFile(path, maxEmptyExportBytes)
	return err != nil || !bytes.Equal(old, text)
}

// maxEmptyExportBytes limits the file that WouldDiscard compares.
const maxEmptyExportBytes = 64 << 10

// IsStdout reports whether the path of an export selects standard output.
func IsStdout(path string) bool { return path == "" || path == "-" }
