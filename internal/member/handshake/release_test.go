package handshake

import "testing"

func TestOutdatedReleases(t *testing.T) {
	for release, want := range map[string]bool{
		"0.1.0": true, "0.5.0": true, "0.5.2-rc1": true,
		"0.6.0": false, "0.15.0": false, "0.50.0": false, "1.5.0": false, "0.0.0": false, "": false,
	} {
		if IsOutdated(release) != want {
			t.Errorf("IsOutdated(%q) = %v", release, !want)
		}
	}
}
