package progname

import (
	"fmt"
	"io"
	"strings"
)

const usual = "kvorum"

// Executable describes a program that shares kvorum's texts.
type Executable struct {
	Name string
	// Has reports whether the executable has a command of kvorum. next is the following word, which
	// may be a subcommand.
	Has func(command, next string) bool
}

var current = Executable{Name: usual}

// Set declares the running executable. Call it before any goroutine starts.
func Set(e Executable) { current = e }

// Name returns the name of the running executable.
func Name() string { return current.Name }

// Adapt is Executable.Adapt for the running executable.
func Adapt(text string) string { return current.Adapt(text) }

// Adapt puts the executable's name before the commands that it has, and into a leading "kvorum: ".
func (e Executable) Adapt(text string) string {
	if e.Name == usual || !strings.Contains(text, usual) {
		return text
	}
	parts := strings.Split(text, usual)
	var b strings.Builder
	b.WriteString(parts[0])
	for i, after := range parts[1:] {
		before := parts[i]
		isFirst := i == 0 && before == ""
		startsWord := isFirst || before != "" && strings.Contains(" \n\"`(", before[len(before)-1:])
		isCommand := startsWord && !strings.HasSuffix(before, "kubectl ") && e.hasCommand(after)
		if isCommand || isFirst && strings.HasPrefix(after, ": ") {
			b.WriteString(e.Name)
		} else {
			b.WriteString(usual)
		}
		b.WriteString(after)
	}
	return b.String()
}

// hasCommand reports whether text, which follows "kvorum", begins with a command that e has.
func (e Executable) hasCommand(text string) bool {
	command, rest := cutWord(text)
	next, _ := cutWord(rest)
	return command != "" && e.Has(command, next)
}

// cutWord returns the lowercase word after the space or line break that text must begin with.
func cutWord(text string) (word, rest string) {
	text, spaced := strings.CutPrefix(text, " ")
	if !spaced {
		if text, spaced = strings.CutPrefix(text, "\n"); !spaced {
			return "", ""
		}
	}
	rest = strings.TrimLeft(text, "abcdefghijklmnopqrstuvwxyz-")
	return text[:len(text)-len(rest)], rest
}

// AdaptLine adapts only the first word of a command line, whose arguments may be a user's data.
func AdaptLine(line string) string {
	if rest, ok := strings.CutPrefix(line, usual); ok && current.Name != usual &&
		current.hasCommand(rest) {
		return current.Name + rest
	}
	return line
}

// AdaptRemedy adapts a member's remedy, which has its command lines in double quotes.
func AdaptRemedy(remedy string) string {
	parts := strings.Split(remedy, `"`)
	for i := 1; i < len(parts); i += 2 {
		parts[i] = AdaptLine(parts[i])
	}
	return strings.Join(parts, `"`)
}

// Errorf is fmt.Errorf with an adapted format. The arguments are not changed.
func Errorf(format string, args ...any) error { return fmt.Errorf(Adapt(format), args...) }

// Sprintf is like Errorf for fmt.Sprintf.
func Sprintf(format string, args ...any) string { return fmt.Sprintf(Adapt(format), args...) }

// Fprintf is like Errorf for fmt.Fprintf.
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	return fmt.Fprintf(w, Adapt(format), args...)
}
