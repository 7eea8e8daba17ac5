package membertest

import (
	"bytes"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// WaitFor polls until a condition holds.
func WaitFor(t *testing.T, what string, is func() bool) {
	t.Helper()
	deadline := time.After(30 * time.Second)
	for !is() {
		select {
		case <-time.After(5 * time.Millisecond):
		case <-deadline:
			t.Fatal("timed out after 30 seconds: ", what)
		}
	}
}

// MustSucceed returns a function that fails the test if a call returned an error.
func MustSucceed(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// ErrUnfinished stands for request.NeedsResume among the expected errors.
var ErrUnfinished = errors.New("the request needs Resume")

// FinishNow calls Finish, and returns ErrUnfinished if the request has no result yet.
func FinishNow(r request.Pending, cause error) (proto.Message, error) {
	resp, progress, err := r.Finish(cause)
	if progress == request.NeedsResume && resp == nil && err == nil {
		return nil, ErrUnfinished
	}
	return resp, err
}

// LogBuffer is a concurrency-safe log that can be searched.
type LogBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

// Write implements io.Writer.
func (w *LogBuffer) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.Write(b)
}

// Count returns the number of occurrences of a text.
func (w *LogBuffer) Count(what string) int {
	return strings.Count(w.String(), what)
}

// String returns the whole log.
func (w *LogBuffer) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.String()
}

// Main is the TestMain of a package whose tests start members.
func Main(m *testing.M) {
	assert.Enable()
	testrun.SetParallel(4)
	testrun.CollectLess()
	m.Run()
}
