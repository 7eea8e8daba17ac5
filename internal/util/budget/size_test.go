package budget

import "testing"

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "134217728": 128 * mib, "128MiB": 128 * mib, "128 mib": 128 * mib, "128Mi": 128 * mib,
		"128m": 128 * mib, "128MB": 128e6, "1.5GiB": 1536 * mib, "0.1gb": 1e8, "2T": 2 << 40,
		" 7B ": 7, "1kb": 1000,
	} {
		if got, err := ParseSize(text); got != want || err != nil {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{
		"", "MiB", "-1", "1.5", "1e9", "1iB", "1MiBs", "1,5G", "50%", "8192T", "99999999999999999999",
	} {
		if got, err := ParseSize(text); err == nil {
			t.Errorf("%q: got %d, want an error", text, got)
		}
	}
}

// FuzzParseSize checks that a size is never negative, and is formatted to within 5%.
func FuzzParseSize(f *testing.F) {
	f.Add("1.05GiB")
	f.Add("1023")
	f.Fuzz(func(t *testing.T, text string) {
		size, err := ParseSize(text)
		if err != nil || size > maxSizeBytes/2 {
			return
		}
		again, err := ParseSize(FormatSize(size))
		if size < 0 || err != nil || max(again-size, size-again) > size/20+1 {
			t.Errorf("%q is %d, formatted as %s: %d, %v", text, size, FormatSize(size), again, err)
		}
	})
}
