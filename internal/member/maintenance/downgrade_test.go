package maintenance

import "testing"

func FuzzDowngradeVersion(f *testing.F) {
	f.Add("3.6.1-rc.0+a")
	f.Fuzz(func(t *testing.T, version string) {
		if minor, ok := minorOf(version); ok {
			if again, _ := minorOf(minor); again != minor {
				t.Errorf("%q round-tripped to %q", minor, again)
			}
		}
	})
}
