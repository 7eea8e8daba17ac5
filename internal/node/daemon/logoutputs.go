package daemon

import (
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"

	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
	"gopkg.in/natefinch/lumberjack.v2"
)

// maxLogOutputs limits the number of --log-outputs.
const maxLogOutputs = 16

// openLogs returns the logger that the flags describe, and a function that closes its files.
func openLogs(f *config.Config, std Streams) (*slog.Logger, func(), error) {
	return openLogsWith(f, std, func(path string) (io.WriteCloser, error) {
		return os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	})
}

type openFunc func(path string) (io.WriteCloser, error)

func openLogsWith(f *config.Config, std Streams, open openFunc) (*slog.Logger, func(), error) {
	outputs := slices.Compact(slices.Sorted(slices.Values(f.List("log-outputs"))))
	if len(outputs) == 0 {
		outputs = []string{"default"}
	}
	if err := checkOutputs(outputs, f.Bool("enable-log-rotation")); err != nil {
		return nil, nil, err
	}
	var writers []io.Writer
	var files []io.Closer
	closeAll := func() {
		for _, file := range files {
			_ = file.Close() // there is no log left to report an error to
		}
	}
	for _, output := range outputs {
		switch output {
		case "default", "stderr", "systemd/journal":
			// The systemd journal captures standard error.
			writers = append(writers, std.ErrOut)
		case "stdout":
			writers = append(writers, std.Out)
		default:
			file, err := openLogFile(output, f, open)
			if err != nil {
				closeAll()
				return nil, nil, err
			}
			writers, files = append(writers, terminal.Escaping(file)), append(files, file)
		}
	}
	logger, err := newLogger(fanoutWriter(writers), f.Text("log-level"), f.Text("log-format"))
	return logger, closeAll, err
}

func checkOutputs(outputs []string, rotation bool) error {
	if len(outputs) > maxLogOutputs {
		return usage.Errorf("--log-outputs lists %d outputs: the maximum is %d", len(outputs),
			maxLogOutputs)
	}
	if len(outputs) > 1 && slices.Contains(outputs, "default") {
		return usage.Errorf("--log-outputs: multi logoutput for %q is not supported yet: remove "+
			"it or use stderr", "default")
	}
	files := 0
	for _, output := range outputs {
		if !slices.Contains([]string{"default", "stderr", "stdout", "systemd/journal"}, output) {
			files++
		}
	}
	// etcd starts with several streams and no file to rotate, but not with a single stream.
	if rotation && (files > 1 || (files == 0 && len(outputs) == 1)) {
		return usage.Errorf("--log-outputs requires a single file path when "+
			"--enable-log-rotation is given, but lists %d", files)
	}
	return nil
}

// openLogFile opens a log file for appending, with rotation if that is enabled.
func openLogFile(path string, f *config.Config, open openFunc) (io.WriteCloser, error) {
	if f.Bool("enable-log-rotation") {
		file := &lumberjack.Logger{}
		if err := json.Unmarshal([]byte(f.Text("log-rotation-config-json")), file); err != nil {
			return nil, usage.Errorf("--log-rotation-config-json: %w", err)
		}
		// A negative size would fail every write. Any other negative limit is simply off.
		file.MaxSize = max(file.MaxSize, 0)
		file.Filename = path
		return file, nil
	}
	file, err := open(path)
	if err != nil {
		return nil, usage.Errorf("--log-outputs: %w", err)
	}
	return file, nil
}

// fanoutWriter writes to all of its writers, even if some of them fail.
type fanoutWriter []io.Writer

func (w fanoutWriter) Write(p []byte) (int, error) {
	var failed error
	for _, one := range w {
		if _, err := one.Write(p); err != nil {
			failed = errors.Join(failed, err)
		}
	}
	return len(p), failed
}
