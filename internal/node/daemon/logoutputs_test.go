package daemon

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/node/config"
)

func logFlags(t *testing.T, args ...string) *config.Config {
	t.Helper()
	f, err := config.Load(config.Input{Arguments: args})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestLogOutputs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	t.Chdir(t.TempDir()) // an unrecognized output would become a file
	var out, errOut bytes.Buffer
	for _, c := range []struct{ outputs, level, out, errOut, file string }{
		{"default", "info", "", "iw", ""},
		{"stdout", "warn", "w", "", ""},
		{"stderr," + path, "info", "", "iw", "iw"},
		{path + ",stdout", "fatal", "", "", "iw"},
		{"systemd/journal", "debug", "", "diw", "iw"},
		{"nonblock:stderr", "info", "", "iw", "iw"},
		{"nonblock:stdout?timeout=1s,nonblock:" + path, "warn", "w", "", "iw"},
	} {
		out.Reset()
		errOut.Reset()
		log, closeLogs, err := openLogs(logFlags(t, "--log-outputs="+c.outputs,
			"--log-level="+c.level), Streams{nil, &out, &errOut})
		if err != nil {
			t.Errorf("%s: %v", c.outputs, err)
			continue
		}
		log.Debug("d")
		log.Info("i")
		log.Warn("w")
		closeLogs()
		file, _ := os.ReadFile(path)
		for name, pair := range map[string][2]string{
			"out": {out.String(), c.out}, "err": {errOut.String(), c.errOut},
			"file": {string(file), c.file},
		} {
			got := ""
			for _, letter := range []string{"d", "i", "w"} {
				if strings.Contains(pair[0], `"msg":"`+letter+`"`) {
					got += letter
				}
			}
			if got != pair[1] {
				t.Errorf("%s at %s: %s has %q, want %q", c.outputs, c.level, name, got, pair[1])
			}
		}
	}
}

func TestLogRotation(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "log")
	log, closeLogs, err := openLogs(logFlags(t, "--log-outputs="+path, "--enable-log-rotation",
		`--log-rotation-config-json={"maxsize":1,"maxbackups":2}`), Streams{})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		log.Info("large", "text", strings.Repeat("x", 600<<10))
	}
	closeLogs()
	if files, err := os.ReadDir(dir); err != nil || len(files) < 2 {
		t.Errorf("%v, %v", files, err)
	}
}

func TestLogRotationThatEtcdAccepts(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, outputs := range []string{"stderr,stdout", "log"} {
		flags := logFlags(t, "--log-outputs="+outputs, "--enable-log-rotation",
			`--log-rotation-config-json={"maxsize":-1,"maxage":-1,"maxbackups":-1}`)
		log, closeLogs, err := openLogs(flags, Streams{Out: io.Discard, ErrOut: io.Discard})
		if err != nil {
			t.Fatalf("%s: %v", outputs, err)
		}
		log.Info("a line")
		closeLogs()
	}
	if text, err := os.ReadFile("log"); !strings.Contains(string(text), "a line") {
		t.Errorf("the file has %q (%v)", text, err)
	}
}

func TestLogOutputsAreChecked(t *testing.T) {
	many := make([]string, maxLogOutputs+1)
	for i := range many {
		many[i] = strings.Repeat("f", i+1)
	}
	for _, c := range []struct{ args, want string }{
		{"--log-outputs=default,stdout", "multi logoutput"},
		{"--log-outputs=" + strings.Join(many, ","), "the maximum is 16"},
		{"--enable-log-rotation", "a single file path"},
		{"--enable-log-rotation --log-outputs=a,b", "a single file path"},
		{
			`--enable-log-rotation --log-outputs=a --log-rotation-config-json={"maxsize":"x"}`,
			"--log-rotation-config-json",
		},
		{"--log-outputs=gone/log", "no such file"},
	} {
		t.Chdir(t.TempDir())
		if _, _, err := openLogs(logFlags(t, strings.Fields(c.args)...), Streams{}); err == nil ||
			!strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: want %q, got %v", c.args, c.want, err)
		}
	}
}
