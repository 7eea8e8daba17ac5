package differential

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
)

// background is an etcdctl process that runs concurrently with the script.
type background struct {
	cmd   *exec.Cmd
	start command
	stdin io.WriteCloser
	done  chan struct{} // closed when the process exits

	mu             sync.Mutex
	stdout, stderr bytes.Buffer
	wake           chan struct{} // capacity 1; signaled on each write
}

// printer captures one output stream of a background command.
type printer struct {
	b  *background
	to *bytes.Buffer
}

func (p printer) Write(text []byte) (int, error) {
	p.b.mu.Lock()
	defer p.b.mu.Unlock()
	p.to.Write(text)
	select {
	case p.b.wake <- struct{}{}:
	default:
	}
	return len(text), nil
}

func (b *background) printed() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.stdout.String() + b.stderr.String()
}

// startBackground starts a command. The step is recorded when the command exits.
func (s *script) startBackground(c command) {
	b := &background{
		start: c, cmd: s.prepare(s.ctx, c), done: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	b.cmd.Stdout, b.cmd.Stderr = printer{b, &b.stdout}, printer{b, &b.stderr}
	stdin, err := b.cmd.StdinPipe()
	if err == nil {
		err = b.cmd.Start()
	}
	if err != nil {
		s.record(c.line, "etcdctl could not be run: "+err.Error())
		return
	}
	b.stdin = stdin
	go func() {
		defer close(b.done)
		_ = b.cmd.Wait() // The exit status is read from the process state.
	}()
	if s.background == nil {
		s.background = map[string]*background{}
	}
	s.background[c.name] = b
}

// expectBackground waits until a background command has printed the expected text.
func (s *script) expectBackground(ctx context.Context, c command) {
	b := s.background[c.name]
	if b == nil {
		s.record(c.line, "unknown background command")
		return
	}
	want := s.substitute(c.text)
	for !strings.Contains(b.printed(), want) {
		select {
		case <-b.wake:
		case <-b.done:
			if !strings.Contains(b.printed(), want) {
				s.record(c.line, "exited without the expected text: "+b.printed())
			}
			return
		case <-ctx.Done():
			s.record(c.line, "timed out waiting for the expected text: "+b.printed())
			return
		}
	}
}

func (s *script) inputBackground(c command) {
	b := s.background[c.name]
	if b == nil {
		s.record(c.line, "unknown background command")
		return
	}
	if _, err := io.WriteString(b.stdin, s.substitute(c.text)+"\n"); err != nil {
		s.record(c.line, "its standard input is closed")
	}
}

// endBackground waits for a background command to exit and records its output.
func (s *script) endBackground(ctx context.Context, c command) {
	b := s.background[c.name]
	if b == nil {
		s.record(c.line, "unknown background command")
		return
	}
	_ = b.stdin.Close()
	if c.verb == "interrupt" {
		// If the process has already exited, its exit status shows that.
		_ = b.cmd.Process.Signal(os.Interrupt)
	}
	select {
	case <-b.done:
	case <-ctx.Done():
		_ = b.cmd.Process.Kill()
		<-b.done
	}
	delete(s.background, c.name)
	start := b.start
	start.masks = append(start.masks, c.masks...)
	b.mu.Lock()
	defer b.mu.Unlock()
	s.record(c.line+": "+b.start.line,
		s.render(start, b.cmd.ProcessState.ExitCode(), b.stdout.String(), b.stderr.String()))
}

// killBackground kills the script's remaining background commands.
func (s *script) killBackground() {
	for _, b := range s.background {
		_ = b.cmd.Process.Kill()
		<-b.done
	}
}
