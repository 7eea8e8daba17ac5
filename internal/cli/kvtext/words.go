package kvtext

import (
	"fmt"
	"strconv"
	"strings"
)

// maxLineWords is several times the length of an operation with all its flags.
const maxLineWords = 100

// SplitWords splits a line at whitespace and unquotes quoted words. A # at the start of a word
// begins a comment. The first two words may be written as target(key), as in etcdctl.
func SplitWords(line string) ([]string, error) {
	words, _, err := splitLine(line)
	return words, err
}

// splitLine is like SplitWords, and also returns the comment.
func splitLine(line string) (words []string, comment string, _ error) {
	call := false // the first word was followed by an opening parenthesis
	for rest := line; ; {
		rest = strings.TrimLeft(rest, " \t\r")
		if rest == "" || rest[0] == '#' {
			return words, rest, nil
		}
		if len(words) == maxLineWords {
			return nil, "", fmt.Errorf("more than %d words: quote a value that contains spaces",
				maxLineWords)
		}
		ends, quotes := " \t\r", `"'`
		switch {
		case len(words) == 0:
			ends += "("
		case len(words) == 1 && call:
			ends += ")"
		}
		if call { // etcdctl reads Go's raw strings in a comparison, but not in an operation
			quotes += "`"
		}
		word, remainder, err := firstWord(rest, ends, quotes)
		if err != nil {
			return nil, "", err
		}
		words, rest = append(words, word), remainder
		if len(words) == 1 && strings.HasPrefix(rest, "(") {
			call, rest = true, rest[1:]
		} else if len(words) == 2 && call {
			rest = strings.TrimPrefix(rest, ")")
		}
	}
}

// firstWord splits the first word off text. The word either starts with one of quotes, or extends
// to the first of the characters in ends. Only double quotes have escape sequences.
func firstWord(text, ends, quotes string) (word, remainder string, err error) {
	end := strings.IndexAny(text, ends)
	if end < 0 {
		end = len(text)
	}
	flag := "" // the start of --name=value, whose value may be quoted
	if strings.HasPrefix(text, "--") {
		flag = text[:strings.IndexByte(text[:end], '=')+1]
	}
	switch value := text[len(flag):]; {
	case value == "" || strings.IndexByte(quotes, value[0]) < 0:
		return text[:end], text[end:], nil
	case value[0] == '"':
		quoted, err := strconv.QuotedPrefix(value)
		if err != nil {
			quoted = value
		}
		word, err = unquote(quoted)
		return flag + word, value[len(quoted):], err
	default:
		word, remainder, closed := strings.Cut(value[1:], value[:1])
		if !closed {
			return "", "", fmt.Errorf("%.80s lacks the closing quote: add it, or enclose the word "+
				"in double quotes", value)
		}
		return flag + word, remainder, nil
	}
}
