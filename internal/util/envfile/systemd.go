package envfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	// For systemd, a carriage return ends a line even without a line feed.
	lineEnds = "\r\n"
	blanks   = " \t"

	byteOrderMark = "\ufeff"
)

var systemdName = textutil.Regexp(`^[A-Za-z_]\w*$`)

// Environment is what systemd passes to a service from an EnvironmentFile.
type Environment struct {
	// Pairs has one NAME=value for each name, with its last value.
	Pairs []string
	// Notes describe the lines that have another effect than they appear to have. A note never
	// includes a value, which may be a secret.
	Notes []string
}

// Set adds NAME=value, and removes an earlier value of that name.
func (e *Environment) Set(pair string) {
	name, _, _ := strings.Cut(pair, "=")
	isEarlier := func(other string) bool { return strings.HasPrefix(other, name+"=") }
	e.Pairs = append(slices.DeleteFunc(e.Pairs, isEarlier), pair)
}

// ParseSystemd reads an EnvironmentFile as systemd 254 and later do (systemd.exec(5), and
// src/basic/env-file.c). Like systemd, it skips the lines that it cannot use, and fails for text in
// another encoding than UTF-8. Unlike systemd, it also fails if an open quote takes later lines.
func ParseSystemd(text string) (Environment, error) {
	if strings.Contains(text, "\x00") {
		return Environment{}, errors.New("systemd rejects a file with NUL bytes, as in UTF-16: " +
			"save it as UTF-8")
	}
	s := &systemdScanner{rest: text, line: 1}
	for s.skip(blanks + lineEnds); s.rest != ""; s.skip(blanks + lineEnds) {
		if err := s.readLine(); err != nil {
			return Environment{}, err
		}
	}
	return s.Environment, nil
}

// systemdScanner consumes an EnvironmentFile from its start.
type systemdScanner struct {
	Environment
	rest string
	// line is the number of the line on which rest starts.
	line int
}

// readLine consumes a comment, an assignment or any other line. rest starts with a character other
// than white space.
func (s *systemdScanner) readLine() error {
	line := s.line
	if s.startsWithAny("#;") {
		if comment := s.takeUntil(lineEnds); strings.HasSuffix(comment, `\`) {
			s.note(line, "systemd before 254 continues this comment on the next line")
		}
		return nil
	}
	// The first character belongs to the name even if it is "=".
	name := s.take(1) + s.takeUntil("="+lineEnds)
	if !s.startsWithAny("=") {
		// Many files have headings such as [member].
		return nil
	}
	s.take(1)
	name = strings.TrimRight(name, blanks)
	value, err := s.readValue()
	if err != nil {
		return err
	}

	words := strings.Fields(name)
	switch {
	case !utf8.ValidString(name) || !utf8.ValidString(value):
		return fmt.Errorf("line %d: systemd rejects an assignment that is not valid UTF-8", line)
	case systemdName().MatchString(name):
		s.Set(name + "=" + value)
	case strings.HasPrefix(name, byteOrderMark):
		s.note(line, "systemd ignores this line, because it starts with a byte order mark")
	case len(words) == 2 && words[0] == "export":
		s.note(line, `systemd ignores this line, because it starts with "export"`)
	default:
		s.note(line, "systemd ignores this line, because the name is invalid")
	}
	return nil
}

// readValue consumes the text after "=": any number of quoted parts, and then an unquoted one.
func (s *systemdScanner) readValue() (string, error) {
	var value strings.Builder
	for s.skip(blanks); s.startsWithAny(`"'`); s.skip(blanks) {
		line := s.line
		start := value.Len()
		if s.take(1) == "'" {
			value.WriteString(s.takeUntil("'"))
		} else {
			s.readDoubleQuoted(&value)
		}
		isClosed := s.take(1) != ""
		// A value of several lines ends with its quote. If text follows, that quote opens the value
		// of a later assignment.
		isComplete := isClosed && (s.rest == "" || s.startsWithAny(blanks+lineEnds))
		quoted := strings.TrimRight(value.String()[start:], blanks+lineEnds)
		if !isComplete && strings.ContainsAny(quoted, lineEnds) {
			// An error about this value would print the later lines, which may have passwords.
			return "", fmt.Errorf("line %d: the closing quote is missing, so systemd reads the "+
				"following lines as part of this value", line)
		}
		if !isClosed {
			s.note(line, "the quote is not closed, so the value takes the rest of the file")
		}
	}

	// From here on, quotes and "#" are ordinary characters.
	for {
		part := s.takeUntil(`\` + lineEnds)
		if !s.startsWithAny(`\`) {
			return value.String() + strings.TrimRight(part, blanks), nil
		}
		value.WriteString(part)
		s.take(1)
		// The backslash removes only one character, so it does not continue a line with CRLF.
		value.WriteString(strings.Trim(s.take(1), lineEnds))
	}
}

// readDoubleQuoted consumes the text before the closing quote.
func (s *systemdScanner) readDoubleQuoted(value *strings.Builder) {
	for {
		value.WriteString(s.takeUntil(`\"`))
		if !s.startsWithAny(`\`) {
			return
		}
		s.take(1)
		switch escaped := s.take(1); escaped {
		case "\n", "":
		case `"`, `\`, "$", "`":
			value.WriteString(escaped)
		default: // as in a shell, the backslash stays
			value.WriteString(`\` + escaped)
		}
	}
}

func (s *systemdScanner) note(line int, text string) {
	s.Notes = append(s.Notes, fmt.Sprintf("line %d: %s", line, text))
}

func (s *systemdScanner) startsWithAny(characters string) bool {
	return s.rest != "" && strings.IndexByte(characters, s.rest[0]) >= 0
}

// take consumes n bytes, or fewer at the end of the text.
func (s *systemdScanner) take(n int) string {
	taken := s.rest[:min(n, len(s.rest))]
	s.rest = s.rest[len(taken):]
	s.line += strings.Count(taken, "\n")
	return taken
}

// takeUntil consumes the text before the first of the characters, or all of it.
func (s *systemdScanner) takeUntil(characters string) string {
	if i := strings.IndexAny(s.rest, characters); i >= 0 {
		return s.take(i)
	}
	return s.take(len(s.rest))
}

func (s *systemdScanner) skip(characters string) {
	s.take(len(s.rest) - len(strings.TrimLeft(s.rest, characters)))
}
