package logqueue

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// pipe blocks writes until it is drained.
type pipe struct {
	strings.Builder
	drained chan struct{}
}

func (p *pipe) Write(b []byte) (int, error) {
	<-p.drained
	return p.Builder.Write(b)
}

func TestBlockedOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &pipe{drained: make(chan struct{})}
		log := Wrap(slog.New(slog.NewTextHandler(out, nil))).With("member", 1)
		began := time.Now()
		for range 1 + maxRecords + 7 {
			log.Info("line")
		}
		if took := time.Since(began); took != maxWait {
			t.Errorf("callers were blocked for %v", took)
		}
		close(out.drained)
		Flush(log)
		if text := out.String(); strings.Count(text, "msg=line member=1") != 1+maxRecords ||
			!strings.HasSuffix(text, "count=7\n") {
			t.Errorf("%d lines, ending with %s", strings.Count(text, "\n"), text[len(text)-100:])
		}
		time.Sleep(2 * waitPeriod)
		if log.Info("last"); !strings.Contains(out.String(), "msg=last") {
			t.Error("a record was not written before the call returned")
		}
	})
}
