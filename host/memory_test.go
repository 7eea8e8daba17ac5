package host

import (
	"bytes"
	"io"
	"testing"
)

// capturer is a SnapshotCapturer whose captures write "captured".
type capturer struct{ echo }

func (capturer) CaptureSnapshot() func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, "captured")
		return err
	}
}

func TestCapturedSnapshotIsWrittenLater(t *testing.T) {
	var b bytes.Buffer
	rest, err := application{capturer{}}.BeginSnapshot(&b)
	if err != nil || rest == nil || b.Len() > 0 {
		t.Fatalf("wrote %q while commands were blocked: %v", &b, err)
	}
	if err := rest(&b); err != nil || b.String() != "captured" {
		t.Errorf("wrote %q: %v", &b, err)
	}
}
