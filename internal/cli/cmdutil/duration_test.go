package cmdutil

import (
	"testing"

	"github.com/prometheus/common/model"
)

func TestLongDurationHasTheSyntaxOfPrometheus(t *testing.T) {
	for _, text := range []string{
		"", "0", "00", "5", "90d", "1y2w3d4h5m6s7ms", "5ms", "1m1h", "1h1h", "1.5h", "-1h", "d",
		"292y", "293y", "292y30w", "99999999999999999999s", "1h ",
	} {
		var got LongDuration
		err := got.Set(text)
		want, wantErr := model.ParseDuration(text)
		if (err == nil) != (wantErr == nil) || int64(got) != int64(want) {
			t.Errorf("%q: got %d, %v; want %d, %v", text, got, err, want, wantErr)
		}
	}
}
