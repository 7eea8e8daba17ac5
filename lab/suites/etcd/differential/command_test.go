package differential

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// etcdctlScript is a parsed file from testdata/etcdctl. Each line is an etcdctl command line, with
// this additional syntax:
//
//	# text            comment
//	cluster N FLAGS   use dedicated N-member clusters with these flags (must come first)
//	@2 get k          send to member 2 only instead of all members
//	"a\x00b"          an argument as a quoted Go string
//	| text            a line of standard input for the previous command
//	{rev+3}           the revision at the start of the script, plus 3
//	{NAME}            a captured value, or a name defined by [script.word]
//	differs NAME      the next command's output differs, for the reason documented as NAME
//	capture NAME RE   define {NAME} as RE's group in the next command's output
//	masked RE TEXT    replace RE with TEXT in the next command's output; quote any spaces
//	formats CMD       run CMD in each of the five output formats
//	retry CMD         repeat CMD until it succeeds, and record the last attempt
//	until TEXT CMD    repeat CMD until its output contains TEXT, and record the last attempt
//	start NAME CMD    run CMD in the background
//	expect NAME TEXT  wait until the background command prints TEXT or exits
//	input NAME TEXT   write a line to its standard input
//	interrupt NAME    send it SIGINT and record its output
//	end NAME          wait for it to exit and record its output
type etcdctlScript struct {
	members  int      // size of the dedicated clusters; 0 means the shared pair
	flags    []string // flags for the dedicated clusters
	commands []command
}

// command is one step of a script, usually an etcdctl invocation.
type command struct {
	line    string // as written, for messages
	verb    string // "" to run it, or retry, until, start, expect, input, interrupt, end
	name    string // name of the background command
	text    string // text to wait for or to send as input
	args    []string
	stdin   string
	member  int // 1-based; 0 means all
	differs string
	capture capture
	masks   []textMask
}

// capture stores part of a command's output under a name.
type capture struct {
	name    string
	pattern *regexp.Regexp
}

type textMask struct {
	pattern *regexp.Regexp
	with    string
}

// outputFormats are the values of etcdctl's -w.
var outputFormats = []string{"simple", "json", "fields", "table", "protobuf"}

func parseScript(text string) (out etcdctlScript, err error) {
	var next command // directives for the next command
	first := 0       // index of the first command from the previous line
	for n, line := range strings.Split(text, "\n") {
		if strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if strings.HasPrefix(line, "|") {
			if len(out.commands) == 0 {
				return out, fmt.Errorf("line %d: standard input before a command", n+1)
			}
			for i := range out.commands[first:] {
				out.commands[first+i].stdin += strings.TrimPrefix(line[1:], " ") + "\n"
			}
			continue
		}
		first = len(out.commands)
		words, err := splitArgs(line)
		if err == nil {
			err = out.take(line, words, &next)
		}
		if err != nil {
			return out, fmt.Errorf("line %d: %w", n+1, err)
		}
	}
	return out, nil
}

// take adds one parsed line to the script.
func (s *etcdctlScript) take(line string, words []string, next *command) (err error) {
	verb, rest := words[0], words[1:]
	need := map[string]int{
		"cluster": 1, "differs": 1, "capture": 2, "masked": 2, "formats": 1, "retry": 1, "until": 2,
		"start": 2, "expect": 2, "input": 2, "interrupt": 1, "end": 1,
	}[verb]
	if len(rest) < need {
		return fmt.Errorf("%s requires at least %d arguments", verb, need)
	}
	c := *next
	c.line = line
	switch verb {
	case "cluster":
		s.flags = rest[1:]
		s.members, err = strconv.Atoi(rest[0])
		return err
	case "differs":
		next.differs = rest[0]
		return nil
	case "capture":
		next.capture.name = rest[0]
		next.capture.pattern, err = regexp.Compile(strings.Join(rest[1:], " "))
		return err
	case "masked":
		pattern, err := regexp.Compile(rest[0])
		next.masks = append(slices.Clip(next.masks), textMask{pattern, rest[1]})
		return err
	case "formats":
		for _, format := range outputFormats {
			if err := s.add(c, withFormat(rest, format)); err != nil {
				return err
			}
		}
		*next = command{}
		return nil
	case "retry":
		c.verb = verb
	case "until":
		c.verb, c.text, rest = verb, rest[0], rest[1:]
	case "start":
		c.verb, c.name, rest = verb, rest[0], rest[1:]
	case "expect", "input", "interrupt", "end":
		c.verb, c.name, c.text, rest = verb, rest[0], strings.Join(rest[1:], " "), nil
	default:
		rest = words
	}
	*next = command{}
	return s.add(c, rest)
}

func (s *etcdctlScript) add(c command, args []string) (err error) {
	if len(args) > 0 && strings.HasPrefix(args[0], "@") {
		if c.member, err = strconv.Atoi(args[0][1:]); err != nil {
			return err
		}
		args = args[1:]
	}
	c.args = args
	s.commands = append(s.commands, c)
	return nil
}

// withFormat inserts the -w flag, before any "--" separator.
func withFormat(args []string, format string) []string {
	at := slices.Index(args, "--")
	if at < 0 {
		at = len(args)
	}
	return slices.Concat(args[:at], []string{"-w", format}, args[at:])
}

// format returns the command's output format.
func (c command) format() string {
	for i, a := range c.args {
		if rest, ok := strings.CutPrefix(a, "--write-out="); ok {
			return rest
		}
		if a == "-w" && i+1 < len(c.args) {
			return c.args[i+1]
		}
	}
	return "simple"
}

// path returns the etcdctl subcommand that c invokes, such as "lease grant".
func (c command) path(leaves []string) string {
	best := ""
	for _, leaf := range leaves {
		words := strings.Fields(leaf)
		if len(c.args) >= len(words) && slices.Equal(c.args[:len(words)], words) {
			best = cmp.Or(best, leaf)
			if len(leaf) > len(best) {
				best = leaf
			}
		}
	}
	return best
}

// splitArgs splits a line at spaces. An argument may be a quoted Go string.
func splitArgs(line string) (args []string, err error) {
	for rest := strings.TrimSpace(line); rest != ""; rest = strings.TrimSpace(rest) {
		if rest[0] != '"' {
			var word string
			word, rest, _ = strings.Cut(rest, " ")
			args = append(args, word)
			continue
		}
		quoted, err := strconv.QuotedPrefix(rest)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", rest, err)
		}
		arg, err := strconv.Unquote(quoted)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", rest, err)
		}
		args, rest = append(args, arg), rest[len(quoted):]
	}
	return args, nil
}
