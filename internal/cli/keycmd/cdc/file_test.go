package cdc

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// whole is a file with one complete revision of two changes.
const whole = `{"type":"put","revision":7,"key":"a","value":"1"}
{"type":"put","revision":7,"last":true,"key":"b","value":"1"}
`

// TestFileEnds checks that openFile truncates partial data left by a crash, and nothing else.
func TestFileEnds(t *testing.T) {
	const part = `{"type":"delete","revision":8,"key":"a"}` + "\n"
	for _, c := range []struct {
		text       string
		keeps      string
		revision   int64
		unfinished bool
		err        string
	}{
		{"", "", 0, false, ""},
		{whole, whole, 7, false, ""},
		{whole + part, whole, 7, false, ""},
		{whole + part + part[:20], whole, 7, false, ""},
		{whole + `{"t`, whole, 7, false, ""},
		{part + part[:20], "", 0, false, ""},
		{whole + `{"type":"progress","revision":9}` + "\n",
			whole + `{"type":"progress","revision":9}` + "\n", 9, false, ""},
		{whole + `{"type":"state","revision":9}` + "\n" + `{"type":"key","revi`,
			whole + `{"type":"state","revision":9}` + "\n", 9, true, ""},
		{"something else\n", "something else\n", 0, false, "does not end with change records"},
		{"something else", "something else", 0, false, "does not end with change records"},
		{"{\"revision\":1}\n", "{\"revision\":1}\n", 0, false, "does not end with change records"},
		{"\n", "\n", 0, false, "does not end with change records"},
	} {
		path := filepath.Join(t.TempDir(), "changes")
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := openFile(path)
		if c.err != "" {
			if err == nil || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%q: got %v, want %q", c.text, err, c.err)
			}
		} else if err != nil {
			t.Errorf("%q: %v", c.text, err)
			continue
		} else if f.revision != c.revision || f.unfinished != c.unfinished {
			t.Errorf("%q: revision %d, unfinished: %v", c.text, f.revision, f.unfinished)
		}
		if f != nil {
			_ = f.Close()
		}
		if text, err := os.ReadFile(path); string(text) != c.keeps || err != nil {
			t.Errorf("%q is %q now, %v", c.text, text, err)
		}
	}
}

// FuzzFileEnds checks that openFile keeps a prefix of any file, and finds the same revision when it
// opens the file again.
func FuzzFileEnds(f *testing.F) {
	f.Add(whole, 100)
	f.Add("x", 3)
	f.Add(whole+`{"type":"key","revision":3}`+"\n\n", 115)
	f.Fuzz(func(t *testing.T, text string, cut int) {
		text = text[:min(max(cut, 0), len(text))]
		path := filepath.Join(t.TempDir(), "changes")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		revision := int64(0)
		for i := range 2 {
			file, err := openFile(path)
			if err != nil {
				return
			}
			if i > 0 && file.revision != revision {
				t.Errorf("%q: revision %d, then %d", text, revision, file.revision)
			}
			revision = file.revision
			_ = file.Close()
			if kept, _ := os.ReadFile(path); !strings.HasPrefix(text, string(kept)) {
				t.Errorf("%q became %q", text, kept)
			}
		}
	})
}

// TestFileResumesAfterIdleRun checks that no change is skipped if the first run is interrupted
// before it sees any.
func TestFileResumesAfterIdleRun(t *testing.T) {
	c, path := startCluster(t), filepath.Join(t.TempDir(), "changes.jsonl")
	c.put("before")
	r := c.run(Flags{To: path, HasFrom: true, Progress: time.Hour})
	awaitInFile(t, path, "progress")
	r.end()
	c.put("missed")
	r = c.run(Flags{To: path, Progress: time.Hour})
	awaitInFile(t, path, `"missed"`)
	r.end()
}
