package envfile

import (
	"errors"
	"fmt"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Variable is one assignment. Line is the line on which it starts.
type Variable struct {
	Name, Value string
	Line        int
}

const (
	namePattern = `[\w.-]+`
	// unquotedCharacters have no special meaning in a value, even for a shell.
	unquotedCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:@,+=%-"
)

var (
	validName = textutil.Regexp(`^` + namePattern + `$`)
	// assignment matches a name, the quoted value if there is one, and the rest of the line. The
	// library returns only a map, which would hide duplicate names and line numbers, so it
	// receives one assignment at a time.
	assignment = textutil.Regexp(`^[ \t]*(?:export[ \t]+)?(` + namePattern + `)[ \t]*=` +
		`(?s:[ \t]*("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'))?(.*)\n?`)
)

// StartsWithAssignment reports whether text starts with NAME=.
func StartsWithAssignment(text string) bool { return assignment().MatchString(text) }

// Parse returns the variables in the order of the file, including those that are set twice. An
// error names the line, but never a value, which may be a secret.
func Parse(text string) ([]Variable, error) {
	text = strings.ReplaceAll(text, "\r\n", "\n")
	if before, _, found := strings.Cut(text, "\r"); found {
		// If lines end like that, a comment would hide the rest of the file.
		return nil, fmt.Errorf("line %d: a carriage return without a line feed; save the file "+
			"with LF or CRLF", 1+strings.Count(before, "\n"))
	}
	var variables []Variable
	for line := 1; text != ""; {
		first, rest, _ := strings.Cut(text, "\n")
		first = strings.TrimSpace(first)
		if first == "" || first[0] == '#' || first[0] == ';' {
			text = rest
			line++
			continue
		}
		match := assignment().FindStringSubmatch(text)
		if match == nil {
			return nil, fmt.Errorf("line %d: expected NAME=value", line)
		}
		value, err := decode(match[2], match[3])
		if err != nil {
			return nil, fmt.Errorf("line %d: the value of %.200s %w", line, match[1], err)
		}
		variables = append(variables, Variable{match[1], value, line})
		text = text[len(match[0]):]
		line += strings.Count(match[0], "\n")
	}
	return variables, nil
}

// decode returns the value that consists of a quoted part, which may be missing, and the rest of
// its line.
func decode(quoted, rest string) (string, error) {
	trimmed := strings.TrimSpace(rest)
	isComment := strings.HasPrefix(trimmed, "#") && rest[0] != '#'
	var source string // the library reads $$ as a dollar sign, except in single quotes
	switch {
	case quoted != "" && trimmed != "" && !isComment:
		return "", errors.New(`continues after its closing quote; write \" for a quote within ` +
			`double quotes, and put a comment on its own line`)
	case strings.HasPrefix(quoted, "'"):
		source = quoted
	case quoted != "":
		source = strings.NewReplacer(`\\`, `\\`, `\$`, `\$`, `$`, `$$`).Replace(quoted)
	case strings.HasPrefix(trimmed, `"`), strings.HasPrefix(trimmed, "'"):
		return "", errors.New("has no closing quote")
	case !isComment:
		source = strings.ReplaceAll(trimmed, "$", "$$")
	}
	// Only an octal escape can still produce a reference.
	keep := func(name string) (string, bool) { return "$" + name, true }
	values, err := dotenv.UnmarshalWithLookup("V="+source, keep)
	if err != nil {
		return "", errors.New("is invalid; put it in single quotes")
	}
	return values["V"], nil
}

// Format returns the line that sets a variable. A shell that reads the line expands nothing.
func Format(name, value string) (string, error) {
	switch {
	case !validName().MatchString(name):
		return "", errors.New(`a name may contain only letters, digits, "_", "." and "-"`)
	case strings.Trim(value, unquotedCharacters) == "":
	case !strings.ContainsAny(value, "'\r") && !strings.HasSuffix(value, `\`):
		value = "'" + value + "'"
	case strings.Contains(value, "`"):
		// A shell would run the text between backquotes, and Compose has no escape for them.
		return "", errors.New("the value needs double quotes, which cannot hold its backquote")
	default:
		escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "\r", `\r`)
		value = `"` + escape.Replace(value) + `"`
	}
	return name + "=" + value + "\n", nil
}
