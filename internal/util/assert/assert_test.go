package assert

import (
	"errors"
	"testing"
)

func TestBrokenInvariantIsAnErrorUntilEnabled(t *testing.T) {
	defer enabled.Store(false)
	const want = "internal error: expected that 3 follows 1; report this as a bug"
	err := Failed("%d follows %d", 3, 1)
	if !errors.Is(err, ErrBroken) || err.Error() != want {
		t.Fatalf("got %v", err)
	}
	That(false, "production continues")

	Enable()
	That(true, "a true invariant passes")
	defer func() {
		if err, _ := recover().(error); err == nil || err.Error() != want {
			t.Fatalf("the panic is %v", err)
		}
	}()
	That(false, "%d follows %d", 3, 1)
}
