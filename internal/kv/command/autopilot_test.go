package command

import (
	"strings"
	"testing"
	"time"
)

func FuzzDecodeAutopilot(f *testing.F) {
	long := strings.Repeat("x", MaxActionTextBytes-1) + "é"
	valid := Autopilot{Action: NewAction(ActionQuota, time.Unix(1, 0), long, long), QuotaBytes: 1}
	if got := decodeAutopilot(valid.encode()); got == nil || *got.Action != *valid.Action {
		f.Errorf("decoded %+v", got)
	}
	f.Add(valid.encode())
	for _, invalid := range []Autopilot{
		{QuotaBytes: -1}, {Action: &Action{Kind: "other"}},
		{Action: &Action{Kind: ActionQuota, Reason: long}},
		{Location: &Location{DataDir: strings.Repeat("x", maxPathBytes+1)}},
	} {
		if decodeAutopilot(invalid.encode()) != nil {
			f.Errorf("accepted %.100s", invalid.encode())
		}
		f.Add(invalid.encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if a := decodeAutopilot(b); a != nil && decodeAutopilot(a.encode()) == nil {
			t.Errorf("%q does not survive a round trip", b)
		}
	})
}
